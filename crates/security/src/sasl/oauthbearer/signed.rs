//! Checks the signature, the issuer, the audience and the times of signed tokens.

use super::claims::{AcceptedToken, Claims, Token, TokenRefusal, to_ms};
use super::jwks::Jwks;
use crate::Groups;

/// The requirements on signed tokens: the settings whose names begin with `sasl.oauthbearer.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedPolicy {
    /// Name of the claim with the user's name.
    pub sub_claim: String,
    /// Name of the claim with the scope.
    pub scope_claim: String,
    /// How far the issuer's clock may differ.
    pub clock_skew_seconds: u32,
    /// The issuer that tokens must name; `None` accepts all whose keys are known.
    pub issuer: Option<String>,
    /// Audiences of which tokens must name one; none accepts all.
    pub audiences: Vec<String>,
    /// Whether the claim `typ` or `token_type` must be `Bearer`, which tells access tokens from others.
    pub requires_bearer_type: bool,
}

impl Default for SignedPolicy {
    fn default() -> Self {
        let sub_claim = "sub".to_owned();
        let scope_claim = "scope".to_owned();
        Self {
            sub_claim,
            scope_claim,
            clock_skew_seconds: 30,
            issuer: None,
            audiences: Vec::new(),
            requires_bearer_type: false,
        }
    }
}

impl SignedPolicy {
    /// Checks a token by the issuer's keys. Tokens that are not signed are never accepted: no key is for
    /// the algorithm `none`.
    pub fn check(
        &self,
        token: &str,
        keys: &Jwks,
        now_ms: i64,
    ) -> Result<AcceptedToken, TokenRefusal> {
        let token = Token::parse(token)?;
        if token.header.contains_key("crit") {
            return Err(TokenRefusal::invalid(
                "the token requires unsupported extensions (crit header)",
            ));
        }

        let key_id = token.header.get("kid").and_then(|id| id.as_str());
        match keys.verify(
            token.algorithm(),
            key_id,
            token.signed.as_bytes(),
            &token.signature,
        ) {
            Some(true) => {}
            Some(false) => return Err(TokenRefusal::invalid("the token's signature is invalid")),
            None => return Err(TokenRefusal::UnknownKey),
        }

        self.check_origin(&token.claims)?;
        let claims = &token.claims;
        let principal = claims.text(&self.sub_claim)?;
        let principal = principal
            .ok_or(TokenRefusal::invalid("the token contains no principal"))?
            .to_owned();
        let (expires, issued) = self.check_times(claims, now_ms)?;

        let scope = claims.texts(&self.scope_claim)?;
        let scope = scope
            .iter()
            .flat_map(|text| text.split_whitespace())
            .map(str::to_owned)
            .collect();
        Ok(AcceptedToken {
            principal,
            expires_ms: to_ms(expires),
            issued_ms: issued.map(to_ms),
            scope,
            // The caller reads the groups once the token is accepted.
            groups: Groups::default(),
        })
    }

    fn check_origin(&self, claims: &Claims) -> Result<(), TokenRefusal> {
        if self.issuer.is_some() && claims.text("iss")? != self.issuer.as_deref() {
            return Err(TokenRefusal::invalid("the token is from another issuer"));
        }
        let audiences = claims.texts("aud")?;
        if !self.audiences.is_empty() && !self.audiences.iter().any(|own| audiences.contains(own)) {
            return Err(TokenRefusal::invalid("the token is for another audience"));
        }
        if self.requires_bearer_type
            && claims.text("typ")?.or(claims.text("token_type")?) != Some("Bearer")
        {
            return Err(TokenRefusal::invalid("the token's type is not Bearer"));
        }
        Ok(())
    }

    fn check_times(
        &self,
        claims: &Claims,
        now_ms: i64,
    ) -> Result<(f64, Option<f64>), TokenRefusal> {
        let now = now_ms as f64 / 1000.0;
        let skew = f64::from(self.clock_skew_seconds);
        let expires = claims
            .seconds("exp")?
            .ok_or(TokenRefusal::invalid("the token has no expiration time"))?;
        if now - skew >= expires {
            return Err(TokenRefusal::invalid("the token has expired"));
        }
        if claims
            .seconds("nbf")?
            .is_some_and(|begins| begins > now + skew)
        {
            return Err(TokenRefusal::invalid("the token is not valid yet"));
        }
        // As in Kafka, the time of issue may lie ahead.
        Ok((expires, claims.seconds("iat")?))
    }
}
