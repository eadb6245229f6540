//! Tokens signed by an identity provider: which ones are accepted, and which ones are not.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use klamm_security::sasl::oauthbearer::Jwks;
use klamm_security::sasl::oauthbearer::signed::SignedPolicy;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

const NOW_MS: i64 = 1_700_000_000_000;

struct Provider {
    key: EcdsaKeyPair,
    random: SystemRandom,
}

impl Provider {
    fn new() -> Self {
        let random = SystemRandom::new();
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let key = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(algorithm, key.as_ref(), &random).unwrap();
        Self { key, random }
    }

    fn keys(&self) -> Jwks {
        let point = &self.key.public_key().as_ref()[1..];
        let [x, y] = [&point[..32], &point[32..]].map(|part| URL_SAFE_NO_PAD.encode(part));
        let key = json!({"kty": "EC", "crv": "P-256", "kid": "one", "use": "sig", "x": x, "y": y});
        let secret = json!({"kty": "oct", "kid": "two", "k": "c2VjcmV0"});
        Jwks::parse(&json!({ "keys": [secret, key] }).to_string(), |_, _, _| {
            false
        })
        .unwrap()
    }

    fn token(&self, header: &Value, claims: &Value) -> String {
        let [header, claims] =
            [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = self.key.sign(&self.random, signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

fn claims() -> Value {
    json!({"sub": "alice", "exp": NOW_MS / 1000 + 60, "iss": "idp", "aud": ["kafka", "x"], "scope": "a b"})
}

fn with(mut claims: Value, name: &str, value: Value) -> Value {
    claims[name] = value;
    claims
}

fn header() -> Value {
    json!({"alg": "ES256", "kid": "one"})
}

fn policy() -> SignedPolicy {
    let (issuer, audiences) = (Some("idp".to_owned()), vec!["kafka".to_owned()]);
    SignedPolicy {
        issuer,
        audiences,
        ..SignedPolicy::default()
    }
}

#[test]
fn a_valid_token_names_its_user() {
    let provider = Provider::new();
    let token = provider.token(&header(), &claims());
    let accepted = policy().check(&token, &provider.keys(), NOW_MS).unwrap();
    assert_eq!(accepted.principal, "alice");
    assert_eq!(accepted.expires_ms, NOW_MS + 60_000);
    assert_eq!(accepted.scope.into_iter().collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn the_time_of_issue_may_lie_ahead_and_the_type_can_be_required() {
    let provider = Provider::new();
    let is_accepted = |policy: &SignedPolicy, name, value| {
        policy
            .check(
                &provider.token(&header(), &with(claims(), name, value)),
                &provider.keys(),
                NOW_MS,
            )
            .is_ok()
    };
    assert!(is_accepted(&policy(), "iat", json!(NOW_MS / 1000 + 120)));
    let typed = SignedPolicy {
        requires_bearer_type: true,
        ..policy()
    };
    let claims = [
        ("typ", "Bearer"),
        ("token_type", "Bearer"),
        ("typ", "ID"),
        ("other", "Bearer"),
    ];
    assert_eq!(
        claims.map(|(name, value)| is_accepted(&typed, name, json!(value))),
        [true, true, false, false]
    );
}

#[test]
fn every_other_token_is_refused() {
    let provider = Provider::new();
    let past = NOW_MS / 1000 - 31;
    let tokens = [
        (
            "no algorithm",
            provider.token(&json!({"alg": "none"}), &claims()),
        ),
        (
            "another algorithm",
            provider.token(&json!({"alg": "HS256"}), &claims()),
        ),
        (
            "unknown key",
            provider.token(&with(header(), "kid", json!("three")), &claims()),
        ),
        (
            "unknown extension",
            provider.token(&with(header(), "crit", json!(["x"])), &claims()),
        ),
        ("other signer", Provider::new().token(&header(), &claims())),
        (
            "expired",
            provider.token(&header(), &with(claims(), "exp", json!(past))),
        ),
        (
            "not yet",
            provider.token(&header(), &with(claims(), "nbf", json!(NOW_MS / 1000 + 31))),
        ),
        (
            "endless",
            provider.token(&header(), &with(claims(), "exp", Value::Null)),
        ),
        (
            "other issuer",
            provider.token(&header(), &with(claims(), "iss", json!("other"))),
        ),
        (
            "other audience",
            provider.token(&header(), &with(claims(), "aud", json!("other"))),
        ),
        (
            "nobody",
            provider.token(&header(), &with(claims(), "sub", json!(" "))),
        ),
    ];
    let keys = provider.keys();
    let accepted = tokens
        .iter()
        .filter(|(_, token)| policy().check(token, &keys, NOW_MS).is_ok());
    assert_eq!(
        accepted.map(|(name, _)| *name).collect::<Vec<_>>(),
        [] as [&str; 0]
    );
}

#[test]
fn a_key_on_p521_checks_only_es512_and_may_lack_leading_zeros() {
    let [x, y] = [65, 66].map(|size| URL_SAFE_NO_PAD.encode(vec![1; size]));
    let set = json!({"keys": [{"kty": "EC", "crv": "P-521", "x": x, "y": y}]}).to_string();
    let keys = Jwks::parse(&set, |point, _, _| {
        point.len() == 133 && point.starts_with(&[4, 0, 1])
    })
    .unwrap();
    let token = |algorithm: &str| Provider::new().token(&json!({"alg": algorithm}), &claims());
    let accepted = ["ES512", "ES256", "none"]
        .map(|algorithm| policy().check(&token(algorithm), &keys, NOW_MS).is_ok());
    assert_eq!(accepted, [true, false, false]);
}
