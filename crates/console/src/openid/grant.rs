//! The tokens of one session, when they end, and their form in a sealed cookie.
//!
//! A sealed cookie holds the whole session, encrypted, so that several console processes can serve one browser.

use std::time::Duration;

use klamm_backlog::time::now_ms;
use klamm_net::HeldToken;
use klamm_security::sasl::oauthbearer::{expiry_ms, text_claim};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::refused;
use crate::limits::{SESSION_LIFE, TOKEN_LIFE_ASSUMED};
use crate::problem::Result;

pub(crate) struct Grant {
    /// The user's lasting id at the provider.
    pub(crate) subject: String,
    pub(crate) name: String,
    /// The token for the brokers. The session's clients share it.
    pub(crate) token: HeldToken,
    /// Whether that is the ID token, and not the access token.
    pub(super) uses_id_token: bool,
    pub(super) refresh_token: Option<String>,
    pub(super) id_token: String,
    /// The provider's answers so far. Of two consoles, the one that counts more has the newer tokens.
    answers: u64,
    /// A visit after this time refreshes the tokens.
    pub(crate) stale: Instant,
    pub(crate) expires: Instant,
}

impl Grant {
    /// The members of [`Self::stored`] that a session can do without, the least needed first. Without the token
    /// for the brokers, each console fetches its own.
    pub(crate) const OPTIONAL: [&str; 3] = ["id_token", "token", "refresh_token"];

    /// Returns a grant without tokens.
    pub(super) fn new(subject: String, uses_id_token: bool) -> Self {
        Self {
            subject,
            name: String::new(),
            token: HeldToken::new(""),
            uses_id_token,
            refresh_token: None,
            id_token: String::new(),
            answers: 0,
            stale: Instant::now(),
            expires: Instant::now(),
        }
    }

    /// Brokers read the name from their token, so that comes first.
    pub(super) fn take_name(&mut self, claim: &str) -> Result<()> {
        let name =
            text_claim(&self.token.get(), claim).or_else(|| text_claim(&self.id_token, claim));
        self.name = name.ok_or_else(|| {
            refused(format!(
                "The tokens have no {claim} claim to identify the user."
            ))
        })?;
        Ok(())
    }

    /// Takes the tokens that an answer of the token endpoint has, and keeps the others.
    /// `asked` is the time of the request. The access token's life counts from then, so that it is never
    /// overestimated.
    pub(super) fn renew(&mut self, answer: &Value, asked: Instant) -> Result<()> {
        let text = |name: &str| answer[name].as_str().filter(|text| !text.is_empty());
        self.answers += 1;
        self.refresh_token = text("refresh_token")
            .map(str::to_owned)
            .or(self.refresh_token.take());
        if let Some(token) = text("id_token") {
            token.clone_into(&mut self.id_token);
        }

        if self.uses_id_token {
            self.use_id_token()?;
            // A provider need not send a new ID token, and then asking again is of no use.
            if text("id_token").is_none() {
                self.stale = self.expires;
            }
            return Ok(());
        }

        let token =
            text("access_token").ok_or_else(|| refused("The provider sent no access token."))?;
        // `expires_in` comes first, because it does not depend on the two clocks. Some providers quote it.
        let stated = answer["expires_in"]
            .as_u64()
            .or_else(|| text("expires_in")?.parse().ok());
        let life = stated
            .map(Duration::from_secs)
            .or_else(|| claimed_life(token))
            .unwrap_or(TOKEN_LIFE_ASSUMED);
        self.hold(token, asked, life);
        Ok(())
    }

    pub(super) fn use_id_token(&mut self) -> Result<()> {
        let token = self.id_token.clone();
        let life = claimed_life(&token).filter(|life| !life.is_zero());
        let life = life.ok_or_else(|| {
            refused("The ID token has expired, and the provider sent no new one.")
        })?;
        self.uses_id_token = true;
        self.hold(&token, Instant::now(), life);
        Ok(())
    }

    fn hold(&mut self, token: &str, since: Instant, life: Duration) {
        let life = life.min(SESSION_LIFE);
        self.token.renew(token);
        self.expires = since + life;
        self.stale = if self.refresh_token.is_some() {
            since + life * 3 / 4
        } else {
            self.expires
        };
    }

    /// Returns the grant for a sealed cookie.
    pub(crate) fn stored(&self) -> Value {
        json!({
            "subject": self.subject,
            "name": self.name,
            "token": self.token.get(),
            "uses_id_token": self.uses_id_token,
            "refresh_token": self.refresh_token,
            "id_token": (!self.uses_id_token).then_some(&self.id_token),
            "answers": self.answers,
            "stale_ms": Self::wall_ms(self.stale),
            "expires_ms": Self::wall_ms(self.expires),
        })
    }

    /// Reads [`Self::stored`]. `None` if it has neither a valid token nor the means to get one.
    pub(crate) fn restore(stored: &Value) -> Option<Self> {
        let mut grant = Self::new(
            stored["subject"].as_str()?.to_owned(),
            stored["uses_id_token"].as_bool()?,
        );
        stored["name"].as_str()?.clone_into(&mut grant.name);
        grant.catch_up(stored);
        (grant.refresh_token.is_some() || Instant::now() < grant.expires).then_some(grant)
    }

    /// Takes the tokens that another console has got since. Returns whether the token for the brokers is new.
    /// `stored` is the grant in the browser's cookie, which lacks some tokens if it had no room for them.
    pub(crate) fn catch_up(&mut self, stored: &Value) -> bool {
        let answers = stored["answers"].as_u64().unwrap_or(0);
        let refresh_token = stored["refresh_token"].as_str();
        // If two consoles have refreshed at once, the one whose cookie the browser has kept prevails.
        let is_rival = answers == self.answers
            && refresh_token.is_some_and(|other| Some(other) != self.refresh_token.as_deref());
        if answers <= self.answers && !is_rival {
            return false;
        }

        self.answers = answers;
        self.refresh_token = refresh_token
            .map(str::to_owned)
            .or(self.refresh_token.take());
        // An ID token that also serves the brokers is stored only once.
        let id_token = &stored[if self.uses_id_token {
            "token"
        } else {
            "id_token"
        }];
        if let Some(token) = id_token.as_str() {
            token.clone_into(&mut self.id_token);
        }

        let Some(token) = stored["token"].as_str() else {
            return false;
        };
        self.token.renew(token);
        self.stale = Self::instant(&stored["stale_ms"]);
        self.expires = Self::instant(&stored["expires_ms"]);
        true
    }

    /// Returns whether this grant has tokens that a cookie lacks.
    pub(crate) fn is_ahead_of(&self, stored: &Value) -> bool {
        self.answers > stored["answers"].as_u64().unwrap_or(0)
    }

    /// Returns a time as other processes can read it. One in the past becomes the present.
    pub(crate) fn wall_ms(time: Instant) -> i64 {
        now_ms() + time.saturating_duration_since(Instant::now()).as_millis() as i64
    }

    /// Reads [`Self::wall_ms`].
    pub(crate) fn instant(wall_ms: &Value) -> Instant {
        Instant::now() + time_until(wall_ms.as_i64().unwrap_or(0)).min(SESSION_LIFE)
    }
}

fn claimed_life(token: &str) -> Option<Duration> {
    expiry_ms(token).map(time_until)
}

fn time_until(wall_ms: i64) -> Duration {
    Duration::from_millis(wall_ms.saturating_sub(now_ms()).max(0) as u64)
}
