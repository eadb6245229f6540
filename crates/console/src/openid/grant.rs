//! The tokens of one session, and when they end.

use std::time::Duration;

use klamm_net::HeldToken;
use klamm_operations::time::now_ms;
use klamm_security::sasl::oauthbearer::{expiry_ms, text_claim};
use serde_json::Value;
use tokio::time::Instant;

use super::refused;
use crate::limits::{SESSION_LIFE, TOKEN_LIFE_ASSUMED};
use crate::problem::Result;

pub(crate) struct Grant {
    /// The user's lasting id at the provider.
    pub(crate) subject: String,
    pub(crate) name: String,
    /// The session's clients share it.
    pub(crate) access_token: HeldToken,
    pub(super) refresh_token: Option<String>,
    pub(super) id_token: String,
    /// A visit after this time refreshes the tokens.
    pub(crate) stale: Instant,
    pub(crate) expires: Instant,
}

impl Grant {
    /// Takes the answer of the token endpoint. Brokers read the name from the access token, so that comes first.
    pub(super) fn new(answer: &Value, asked: Instant, subject: String, name_claim: &str) -> Result<Self> {
        let name =
            ["access_token", "id_token"].iter().find_map(|it| text_claim(answer[it].as_str()?, name_claim));
        let mut grant = Self {
            subject,
            name: name
                .ok_or_else(|| refused(format!("The tokens have no claim {name_claim} to name the user.")))?,
            access_token: HeldToken::new(""),
            refresh_token: None,
            id_token: String::new(),
            stale: asked,
            expires: asked,
        };
        grant.renew(answer, asked).map(|()| grant)
    }

    /// Takes the tokens that an answer has, and keeps the others.
    pub(super) fn renew(&mut self, answer: &Value, asked: Instant) -> Result<()> {
        let text = |name: &str| answer[name].as_str().filter(|text| !text.is_empty());
        let token = text("access_token").ok_or_else(|| refused("The provider sent no access token."))?;
        // `expires_in` comes first, because it does not depend on the two clocks. Some providers quote it.
        let stated = answer["expires_in"].as_u64().or_else(|| text("expires_in")?.parse().ok());
        let claimed =
            || Some(Duration::from_millis(expiry_ms(token)?.saturating_sub(now_ms()).max(0) as u64));
        let life =
            stated.map(Duration::from_secs).or_else(claimed).unwrap_or(TOKEN_LIFE_ASSUMED).min(SESSION_LIFE);
        self.access_token.renew(token);
        self.refresh_token = text("refresh_token").map(str::to_owned).or(self.refresh_token.take());
        text("id_token").inspect(|token| (*token).clone_into(&mut self.id_token));
        self.expires = asked + life;
        self.stale = if self.refresh_token.is_some() { asked + life * 3 / 4 } else { self.expires };
        Ok(())
    }
}
