//! Input: a byte that chooses the form, and then a token, a token's header and claims on a line each, or a key set.
//!
//! Changes of a token end at its signature. The second form is signed here, so that changes reach the checks of claims.

mod provider;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use klamm_net::tls::verify_es512;
use klamm_security::Groups;
use klamm_security::sasl::oauthbearer::signed::SignedPolicy;
use klamm_security::sasl::oauthbearer::unsecured::UnsecuredPolicy;
use klamm_security::sasl::oauthbearer::{AcceptedToken, Jwks, expiry_ms, groups, text_claim};
use serde_json::{Value, json};

use self::provider::{ALGORITHMS, KEYS, PROVIDER};

const TOKEN: u8 = 0;
const PARTS: u8 = 1;
const KEY_SET: u8 = 2;

const NOW_MS: i64 = 1_700_000_000_000;
const NOW_SECONDS: f64 = 1_700_000_000.0;
const SKEW_SECONDS: u32 = 30;
const ISSUER: &str = "https://id.invalid";
const AUDIENCE: &str = "kafka";
const REQUIRED_SCOPE: &str = "read";

/// The only tokens that the provider has signed as far as the first and the third form know, one for each algorithm.
static ISSUED: LazyLock<[String; 10]> = LazyLock::new(|| {
    ALGORITHMS.map(|algorithm| {
        let header = json!({"alg": algorithm, "kid": algorithm}).to_string();
        PROVIDER.token(
            algorithm,
            header.as_bytes(),
            claims().to_string().as_bytes(),
        )
    })
});

/// Returns whether a token was accepted.
pub fn run(input: &[u8]) -> bool {
    let Some((form, rest)) = input.split_first() else {
        return false;
    };
    match form % 3 {
        TOKEN => token(&String::from_utf8_lossy(rest)),
        PARTS => parts(rest),
        _ => key_set(&String::from_utf8_lossy(rest)),
    }
}

/// A token that the provider has not signed is never accepted as signed.
fn token(token: &str) -> bool {
    read_unchecked(token);
    let is_unsecured = unsecured_policy().check(token, NOW_MS).is_ok();
    assert!(!is_unsecured || token.ends_with('.'), "{token}");

    // The console checks ID tokens with this policy, which demands nothing but a signature and an end.
    if SignedPolicy::default().check(token, &KEYS, NOW_MS).is_err() {
        return is_unsecured;
    }
    // A signature has several spellings, and with ECDSA two values. So the parts that it covers are compared.
    let mut issued = ISSUED.iter().map(|issued| signed_part(issued));
    assert!(issued.any(|part| part == signed_part(token)), "{token}");
    true
}

/// A token is accepted only if its claims meet the policy, and not once its claims are changed or its signature is cut off.
fn parts(lines: &[u8]) -> bool {
    let mut lines = lines.splitn(2, |byte| *byte == b'\n');
    let header = lines.next().unwrap_or_default();
    let claims = lines.next().unwrap_or_default();
    let signed = PROVIDER.token("EdDSA", header, claims);
    let unsigned = format!("{}.", signed_part(&signed));
    read_unchecked(&signed);

    assert!(signed_policy().check(&unsigned, &KEYS, NOW_MS).is_err());
    assert!(unsecured_policy().check(&signed, NOW_MS).is_err());

    let header = Value::Object(serde_json::from_slice(header).unwrap_or_default());
    let claims = Value::Object(serde_json::from_slice(claims).unwrap_or_default());
    if let Ok(accepted) = unsecured_policy().check(&unsigned, NOW_MS) {
        assert_eq!(header["alg"], "none");
        assert!(has_text(&claims["scope"], REQUIRED_SCOPE), "{claims}");
        assert!(claims["exp"].as_f64() > Some(NOW_SECONDS), "{claims}");
        assert!(claims["iat"].as_f64() <= Some(NOW_SECONDS), "{claims}");
        check_accepted(&accepted, &unsigned, &claims);
        return true;
    }

    let Ok(accepted) = signed_policy().check(&signed, &KEYS, NOW_MS) else {
        return false;
    };
    let skew = f64::from(SKEW_SECONDS);
    assert_eq!(header["alg"], "EdDSA");
    assert_eq!(header.get("crit"), None);
    assert_eq!(claims["iss"], ISSUER);
    assert!(has_text(&claims["aud"], AUDIENCE), "{claims}");
    assert!(
        claims["typ"] == "Bearer" || claims["token_type"] == "Bearer",
        "{claims}"
    );
    assert!(
        claims["exp"].as_f64() > Some(NOW_SECONDS - skew),
        "{claims}"
    );
    assert!(
        claims["nbf"].as_f64() <= Some(NOW_SECONDS + skew),
        "{claims}"
    );
    check_accepted(&accepted, &signed, &claims);
    assert!(
        signed_policy()
            .check(&forged(&signed), &KEYS, NOW_MS)
            .is_err()
    );
    true
}

/// No key set, however odd its keys are, lets a signature stand for other claims.
fn key_set(text: &str) -> bool {
    let Ok(keys) = Jwks::parse(text, verify_es512) else {
        return false;
    };
    assert!(!keys.is_empty());

    let is_accepted = |token: &str| signed_policy().check(token, &keys, NOW_MS).is_ok();
    for token in &*ISSUED {
        assert!(!is_accepted(&forged(token)), "{token}");
    }
    ISSUED.iter().any(|token| is_accepted(token))
}

/// Clients and the console read these claims from tokens that they do not check.
fn read_unchecked(token: &str) {
    expiry_ms(token);
    text_claim(token, "sub");
    for claim in ["groups", "realm_access.roles", "resource_access.a.b.roles"] {
        if let Ok(groups) = groups(token, claim) {
            assert!(groups.names().len() <= Groups::COUNT_MAX);
            assert!(groups.names().iter().all(|name| !name.is_empty()));
        }
    }
}

fn check_accepted(accepted: &AcceptedToken, token: &str, claims: &Value) {
    assert_eq!(claims["sub"], accepted.principal);
    assert!(!accepted.principal.trim().is_empty());
    assert_eq!(text_claim(token, "sub").as_ref(), Some(&accepted.principal));
    assert_eq!(expiry_ms(token), Some(accepted.expires_ms));

    // A group that got lost would escape an ACL that denies.
    if let Ok(groups) = groups(token, "groups") {
        for named in items(&claims["groups"]) {
            let is_known = groups.names().iter().any(|name| *named == **name);
            assert!(is_known || named.is_null() || named == "", "{claims}");
        }
    }
}

/// Returns the items of a claim that is a list, or one value.
fn items(claim: &Value) -> &[Value] {
    claim
        .as_array()
        .map_or(std::slice::from_ref(claim), Vec::as_slice)
}

fn has_text(claim: &Value, wanted: &str) -> bool {
    let mut texts = items(claim).iter().filter_map(Value::as_str);
    texts.any(|text| text.trim() == wanted)
}

fn signed_part(token: &str) -> &str {
    token.rsplit_once('.').expect("a token has three parts").0
}

/// Returns the token with a space after its claims. They mean the same, so only the signature can refuse them.
fn forged(token: &str) -> String {
    let mut parts: Vec<_> = token.split('.').map(str::to_owned).collect();
    let mut claims = BASE64
        .decode(&parts[1])
        .expect("the provider writes base64");
    claims.push(b' ');
    parts[1] = BASE64.encode(claims);
    parts.join(".")
}

fn signed_policy() -> SignedPolicy {
    SignedPolicy {
        clock_skew_seconds: SKEW_SECONDS,
        issuer: Some(ISSUER.to_owned()),
        audiences: vec![AUDIENCE.to_owned()],
        requires_bearer_type: true,
        ..SignedPolicy::default()
    }
}

fn unsecured_policy() -> UnsecuredPolicy {
    let options = BTreeMap::from([("RequiredScope".to_owned(), REQUIRED_SCOPE.to_owned())]);
    UnsecuredPolicy::from_options(&options).expect("a valid option")
}

fn claims() -> Value {
    json!({
        "sub": "alice", "iss": ISSUER, "aud": AUDIENCE, "typ": "Bearer", "scope": REQUIRED_SCOPE,
        "exp": 1_700_000_060,
    })
}

pub(crate) fn first_inputs() -> Vec<(String, Vec<u8>)> {
    let mut inputs = Vec::new();
    let mut add = |name: String, form: u8, text: &str| {
        inputs.push((name, [&[form], text.as_bytes()].concat()));
    };

    for (algorithm, token) in ALGORITHMS.iter().zip(&*ISSUED) {
        add(format!("token-{algorithm}"), TOKEN, token);
    }
    let unsecured = PROVIDER.token(
        "EdDSA",
        br#"{"alg":"none"}"#,
        claims().to_string().as_bytes(),
    );
    add(
        "token-none".to_owned(),
        TOKEN,
        &format!("{}.", signed_part(&unsecured)),
    );

    let full = json!({
        "sub": "b\u{f6}b", "iss": ISSUER, "aud": ["api", AUDIENCE], "token_type": "Bearer",
        "scope": ["write", REQUIRED_SCOPE], "iat": 1_699_999_990.5, "nbf": 1_700_000_020, "exp": 1.700_000_001e9,
        "groups": ["a", "", "b"], "hasgroups": false, "_claim_names": {"roles": "elsewhere"},
        "realm_access": {"roles": ["c"]}, "resource_access": {"a.b": {"roles": "d"}},
    });
    for algorithm in ["EdDSA", "none"] {
        let header = json!({"alg": algorithm, "kid": "EdDSA", "typ": "JWT"});
        for (name, claims) in [("few", &claims()), ("full", &full)] {
            add(
                format!("parts-{algorithm}-{name}"),
                PARTS,
                &format!("{header}\n{claims}"),
            );
        }
    }

    for algorithm in ["EdDSA", "ES256", "ES384", "ES512", "RS256"] {
        let other = json!({"kty": "oct", "use": "enc", "k": "c2VjcmV0"});
        let keys = json!({"keys": [other, PROVIDER.public_key(algorithm)]});
        add(format!("keys-{algorithm}"), KEY_SET, &keys.to_string());
    }
    inputs
}
