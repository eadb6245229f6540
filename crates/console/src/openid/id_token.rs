//! The checks of an ID token, after sections 3.1.3.7 and 12.2 of OpenID Connect Core.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use klamm_backlog::time::now_ms;
use klamm_security::sasl::oauthbearer::Jwks;
use klamm_security::sasl::oauthbearer::signed::SignedPolicy;
use serde_json::Value;

use super::refused;
use crate::problem::Result;

/// The provider and the console, as ID tokens must name them.
pub(super) struct Parties<'a> {
    pub(super) issuer: &'a str,
    pub(super) client_id: &'a str,
}

impl Parties<'_> {
    /// Checks the token of a login, and returns its subject.
    pub(super) fn check_first(&self, token: &str, keys: &Jwks, nonce: &str) -> Result<String> {
        let signed = SignedPolicy::default().check(token, keys, now_ms());
        let signed =
            signed.map_err(|error| refused(format!("The ID token is not valid: {error}.")))?;
        if self.claims(token)?["nonce"] == nonce {
            Ok(signed.principal)
        } else {
            Err(refused(
                "The ID token belongs to another login attempt: its nonce does not match.",
            ))
        }
    }

    /// Checks the token of a refresh. It came straight from the token endpoint, so its signature is
    /// not checked.
    pub(super) fn check_renewed(&self, token: &str, subject: &str) -> Result<()> {
        if self.claims(token)?["sub"] == subject {
            Ok(())
        } else {
            Err(refused("The new ID token is for a different user."))
        }
    }

    /// Returns the claims of a token that this provider has issued to this client.
    fn claims(&self, token: &str) -> Result<Value> {
        let claims = unchecked_claims(token);
        if claims["iss"] != self.issuer {
            return Err(refused("The ID token is from another issuer."));
        }

        let audiences = claims["aud"]
            .as_array()
            .map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        let is_own = |name: &Value| name == self.client_id;
        // Among several audiences, only `azp` tells which one has asked for the token.
        let has_asked = match &claims["azp"] {
            Value::Null => audiences.iter().all(is_own),
            party => is_own(party),
        };
        if has_asked && audiences.iter().any(is_own) {
            Ok(claims)
        } else {
            Err(refused("The ID token is for another client."))
        }
    }
}

/// Returns the claims of any token; `null` if it is not a signed JWT.
pub(super) fn unchecked_claims(token: &str) -> Value {
    let payload = token
        .split('.')
        .nth(1)
        .unwrap_or_default()
        .trim_end_matches('=');
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).unwrap_or_default()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use klamm_net::tls::verify_es512;
    use ring::signature::{Ed25519KeyPair, KeyPair};
    use serde_json::json;

    use super::*;

    const PARTIES: Parties<'_> = Parties {
        issuer: "https://id.invalid",
        client_id: "console",
    };

    fn key(seed: u8) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
    }

    /// Returns a right token with these changes; `null` removes a claim.
    fn token(algorithm: &str, seed: u8, changes: &Value) -> String {
        let mut claims = json!({
            "iss": PARTIES.issuer, "aud": "console", "sub": "ada", "nonce": "n", "exp": now_ms() / 1000 + 3600,
        });
        let members = claims.as_object_mut().unwrap();
        members.extend(changes.as_object().unwrap().clone());
        members.retain(|_, value| !value.is_null());
        let signed = [json!({"alg": algorithm}), claims]
            .map(|it| URL_SAFE_NO_PAD.encode(it.to_string()))
            .join(".");
        format!(
            "{signed}.{}",
            URL_SAFE_NO_PAD.encode(key(seed).sign(signed.as_bytes()))
        )
    }

    /// Returns the subject, or the reason of the refusal.
    fn log_in(token: &str) -> String {
        let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key(1).public_key())}]});
        let keys = Jwks::parse(&keys.to_string(), verify_es512).unwrap();
        PARTIES
            .check_first(token, &keys, "n")
            .unwrap_or_else(|problem| problem.text)
    }

    #[test]
    fn a_login_needs_its_own_nonce_issuer_and_audience() {
        for right in [
            json!({}),
            json!({"aud": ["console"]}),
            json!({"aud": ["api", "console"], "azp": "console"}),
        ] {
            assert_eq!(log_in(&token("EdDSA", 1, &right)), "ada");
        }
        for (changes, reason) in [
            (json!({"nonce": "m"}), "another login"),
            (json!({"nonce": null}), "another login"),
            (json!({"iss": "https://id.invalid/"}), "another issuer"),
            (json!({"iss": null}), "another issuer"),
            (json!({"aud": "api"}), "another client"),
            (json!({"aud": null}), "another client"),
            (json!({"aud": []}), "another client"),
            (json!({"aud": ["api", "console"]}), "another client"),
            (json!({"aud": "api", "azp": "console"}), "another client"),
            (json!({"azp": "api"}), "another client"),
            (json!({"exp": 1000}), "has expired"),
            (json!({"exp": null}), "has no expiration time"),
            (json!({"sub": null}), "contains no principal"),
        ] {
            let verdict = log_in(&token("EdDSA", 1, &changes));
            assert!(verdict.contains(reason), "{changes}: {verdict}");
        }
    }

    #[test]
    fn a_login_needs_the_signature_of_the_provider() {
        let [other_key, symmetric, unsigned] = [("EdDSA", 2), ("HS256", 1), ("none", 1)]
            .map(|(name, seed)| token(name, seed, &json!({})));
        for wrong in [
            &*other_key,
            &symmetric,
            &unsigned[..=unsigned.rfind('.').unwrap()],
            "",
            "a.b.c",
        ] {
            assert!(
                log_in(wrong).starts_with("The ID token is not valid"),
                "{wrong}"
            );
        }
    }

    #[test]
    fn a_refresh_keeps_the_user_the_issuer_and_the_audience() {
        let is_taken = |changes| {
            PARTIES
                .check_renewed(&token("EdDSA", 1, &changes), "ada")
                .is_ok()
        };
        assert!(is_taken(json!({"nonce": null})));
        for wrong in [
            json!({"sub": "bob"}),
            json!({"iss": "https://other.invalid"}),
            json!({"aud": "api"}),
        ] {
            assert!(!is_taken(wrong));
        }
    }
}
