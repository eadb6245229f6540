//! Tokens without a signature. Anybody can make one, so they prove nothing: for development only.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value};
use thiserror::Error;

use super::claims::{AcceptedToken, Token, TokenRefusal, to_ms};
use crate::Groups;

/// The requirements on unsecured tokens: the options of the login module whose names begin with
/// `unsecuredValidator`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsecuredPolicy {
    principal_claim: String,
    scope_claim: String,
    required_scope: Vec<String>,
    clock_skew_ms: u32,
}

/// An option of the login module that makes no sense.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("unsecuredValidator{name} of the login module is '{value}': {expected}")]
pub struct InvalidOption {
    name: &'static str,
    value: String,
    expected: &'static str,
}

impl UnsecuredPolicy {
    /// Reads the options, named without their common prefix.
    pub fn from_options(options: &BTreeMap<String, String>) -> Result<Self, InvalidOption> {
        let option = |name| {
            options
                .get(name)
                .map(|value| value.trim())
                .filter(|value| !value.is_empty())
        };

        let skew = option("AllowableClockSkewMs").unwrap_or("0");
        // The option has the range of Java's `int`.
        let clock_skew_ms = skew
            .parse::<u32>()
            .ok()
            .filter(|skew| *skew <= i32::MAX as u32);
        let clock_skew_ms = clock_skew_ms.ok_or_else(|| InvalidOption {
            name: "AllowableClockSkewMs",
            value: skew.to_owned(),
            expected: "expected a non-negative number of milliseconds",
        })?;

        let scope = option("RequiredScope").unwrap_or_default();
        if let Some(invalid) = scope
            .split(' ')
            .find(|item| !item.bytes().all(is_scope_byte))
        {
            let expected = "expected space-separated scopes, without quotes or backslashes";
            return Err(InvalidOption {
                name: "RequiredScope",
                value: invalid.to_owned(),
                expected,
            });
        }

        Ok(Self {
            principal_claim: option("PrincipalClaimName").unwrap_or("sub").to_owned(),
            scope_claim: option("ScopeClaimName").unwrap_or("scope").to_owned(),
            required_scope: scope.split_whitespace().map(str::to_owned).collect(),
            clock_skew_ms,
        })
    }

    /// Checks a token.
    pub fn check(&self, token: &str, now_ms: i64) -> Result<AcceptedToken, TokenRefusal> {
        let token = Token::parse(token)?;
        if token.algorithm() != "none" || !token.signature.is_empty() {
            return Err(TokenRefusal::invalid(
                "the token is signed, and only unsecured ones are accepted",
            ));
        }

        let claims = &token.claims;
        let principal = claims.text(&self.principal_claim)?;
        let principal = principal
            .ok_or(TokenRefusal::invalid("the token contains no principal"))?
            .to_owned();
        let expires = claims
            .seconds("exp")?
            .ok_or(TokenRefusal::invalid("the token has no expiration time"))?;
        let issued = claims.seconds("iat")?;
        self.check_times(expires, issued, now_ms)?;

        let scope = claims.texts(&self.scope_claim)?;
        if !self
            .required_scope
            .iter()
            .all(|required| scope.contains(required))
        {
            return Err(TokenRefusal::InsufficientScope(self.required_scope.clone()));
        }
        Ok(AcceptedToken {
            principal,
            expires_ms: to_ms(expires),
            issued_ms: issued.map(to_ms),
            scope,
            // The caller reads the groups once the token is accepted.
            groups: Groups::default(),
        })
    }

    fn check_times(
        &self,
        expires: f64,
        issued: Option<f64>,
        now_ms: i64,
    ) -> Result<(), TokenRefusal> {
        let now = now_ms as f64;
        let skew = f64::from(self.clock_skew_ms);
        if now - skew >= 1000.0 * expires {
            return Err(TokenRefusal::invalid("the token has expired"));
        }
        if issued.is_some_and(|issued| 1000.0 * issued > now + skew) {
            return Err(TokenRefusal::invalid("the token was issued in the future"));
        }
        if issued.is_some_and(|issued| expires <= issued) {
            return Err(TokenRefusal::invalid(
                "the token expires before it was issued",
            ));
        }
        Ok(())
    }
}

/// Makes unsecured tokens from the options of the login module whose names begin with `unsecuredLogin`.
#[derive(Clone, Debug)]
pub struct UnsecuredLogin {
    claims: Map<String, Value>,
    lifetime_seconds: f64,
}

/// An option of an unsecured login that has to be a number.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("unsecuredLogin{0} of the login module is not a number")]
pub struct NotANumber(String);

impl UnsecuredLogin {
    /// Reads the options, named without their common prefix.
    pub fn from_options(options: &BTreeMap<String, String>) -> Result<Self, NotANumber> {
        let mut login = Self {
            claims: Map::new(),
            lifetime_seconds: 3600.0,
        };
        for (name, text) in options {
            let number = || text.parse::<f64>().map_err(|_| NotANumber(name.clone()));
            if name == "LifetimeSeconds" {
                login.lifetime_seconds = number()?;
            }
            let (claim, value): (_, Value) = match name.split_once("Claim_") {
                Some(("String", claim)) => (claim, text.as_str().into()),
                Some(("Number", claim)) => (claim, number()?.into()),
                // A list's first character is its separator.
                Some(("List", claim)) => {
                    (claim, text.split(|c| text.starts_with(c)).skip(1).collect())
                }
                _ => continue,
            };
            login.claims.insert(claim.to_owned(), value);
        }
        Ok(login)
    }

    /// Returns a token that is issued now.
    pub fn token(&self, now_ms: i64) -> String {
        let mut claims = Value::Object(self.claims.clone());
        claims["iat"] = (now_ms / 1000).into();
        claims["exp"] = (now_ms as f64 / 1000.0 + self.lifetime_seconds).into();
        format!(
            "{}.{}.",
            URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#),
            URL_SAFE_NO_PAD.encode(claims.to_string())
        )
    }
}

fn is_scope_byte(byte: u8) -> bool {
    matches!(byte, 0x21 | 0x23..=0x5b | 0x5d..=0x7e)
}
