//! The keys that an identity provider signs tokens with (JWKS).
//!
//! They are fetched before the node starts, then periodically, and early when a token names an unknown key. A
//! login never waits for the provider, and a failed fetch keeps the keys from before. A set without a usable
//! key is no failure: the provider has withdrawn them.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use klamm_login::{Endpoint, login_module, strimzi};
use klamm_net::peer::LoginError;
use klamm_net::tls::verify_es512;
use klamm_net::{Backoff, SecuritySettings, SettingError};
use klamm_security::sasl::oauthbearer::signed::SignedPolicy;
use klamm_security::sasl::oauthbearer::{AcceptedToken, Jwks, JwksError, TokenRefusal};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::limits::{JWKS_FETCH_INTERVAL_MS_MIN, STORE_CHECK_MS};

pub(super) const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";

/// Returns the settings that say where and how keys are fetched; `None` if they name no URL.
pub(super) fn provider(
    settings: &SecuritySettings,
) -> Result<Option<SecuritySettings>, SettingError> {
    let mut provider: SecuritySettings = login_module(settings)?
        .options_under("ssl.")
        .into_iter()
        .collect();
    for name in [JWKS_URL, REFRESH, strimzi::KEYS_EXPIRY] {
        provider.set(name, settings.get(name).unwrap_or_default());
    }
    Ok(settings.get(JWKS_URL).map(|_| provider))
}

pub(super) struct SigningKeys {
    /// The settings by which the keys are fetched. A reload must not change them.
    pub(super) provider: SecuritySettings,
    /// How long keys count after the last fetch. Only Strimzi's options limit that.
    expiry: Duration,
    fetched_at: Mutex<Instant>,
    endpoint: Endpoint,
    keys: ArcSwap<Jwks>,
    /// Asks for a fetch before `refresh` has passed.
    outdated: Notify,
    refresh: Duration,
    backoff: Duration,
    /// How long one fetch is retried.
    patience: Duration,
}

impl SigningKeys {
    /// Returns an empty set; `None` if the settings name no URL.
    pub(super) fn new(settings: &SecuritySettings) -> Result<Option<Self>, SettingError> {
        let Some(endpoint) = Endpoint::new(settings, JWKS_URL)? else {
            return Ok(None);
        };

        let duration = |name, default| {
            settings
                .number(name, default)
                .map(|ms: u64| Duration::from_millis(ms.max(1)))
        };
        // By default, a local file is read as often as key stores are, and a server is asked once an hour.
        let refresh_ms = if endpoint.is_file() {
            STORE_CHECK_MS
        } else {
            3_600_000
        };

        Ok(Some(Self {
            provider: provider(settings)?.unwrap_or_default(),
            expiry: duration(strimzi::KEYS_EXPIRY, u64::MAX)?,
            fetched_at: Mutex::new(Instant::now()),
            endpoint,
            keys: ArcSwap::default(),
            outdated: Notify::new(),
            refresh: duration(REFRESH, refresh_ms)?,
            backoff: duration("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", 100)?,
            patience: duration(
                "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
                10_000,
            )?,
        }))
    }

    pub(super) fn check(
        &self,
        policy: &SignedPolicy,
        token: &str,
        now_ms: i64,
    ) -> Result<AcceptedToken, TokenRefusal> {
        if self.fetched_at.lock().elapsed() > self.expiry {
            self.outdated.notify_one();
            return Err(TokenRefusal::InvalidToken(
                "the cached OAuth signing keys are older than oauth.jwks.expiry.seconds".to_owned(),
            ));
        }

        let checked = policy.check(token, &self.keys.load(), now_ms);
        if checked == Err(TokenRefusal::UnknownKey) {
            self.outdated.notify_one();
        }
        checked
    }

    pub(super) async fn fetch(&self) -> Result<(), SettingError> {
        let start = Instant::now();
        let mut backoff = Backoff::unlimited(self.backoff);
        let text = loop {
            let pause = backoff.next_pause();
            match self.endpoint.get().await {
                Err(LoginError::Unavailable(_)) if start.elapsed() + pause < self.patience => {
                    sleep(pause).await
                }
                fetched => break fetched.map_err(|error| SettingError::new(JWKS_URL, error))?,
            }
        };

        let keys = Jwks::parse(&text, verify_es512);
        if let Err(JwksError::Empty) = keys {
            self.keys.store(Arc::default());
            return Err(SettingError::new(
                JWKS_URL,
                format!("{}, so no token is accepted", JwksError::Empty),
            ));
        }

        self.keys.store(Arc::new(
            keys.map_err(|error| SettingError::new(JWKS_URL, error))?,
        ));
        *self.fetched_at.lock() = Instant::now();
        Ok(())
    }

    /// Never returns.
    pub(super) async fn keep_current(self: Arc<Self>) {
        loop {
            let _ = timeout(self.refresh, self.outdated.notified()).await;
            if let Err(error) = self.fetch().await {
                let kept = if self.keys.load().is_empty() {
                    ""
                } else {
                    "; keeping the previously fetched keys"
                };
                tracing::warn!("{error}{kept}");
            }
            sleep(Duration::from_millis(JWKS_FETCH_INTERVAL_MS_MIN)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn keys_expire_where_strimzi_would_let_them() {
        let settings =
            SecuritySettings::from_iter([(JWKS_URL, "file:keys"), (strimzi::KEYS_EXPIRY, "1000")]);
        let keys = SigningKeys::new(&settings).unwrap().unwrap();
        let has_expired = || {
            keys.check(&SignedPolicy::default(), "", 0)
                .unwrap_err()
                .to_string()
                .contains("older")
        };
        assert!(!has_expired());
        tokio::time::advance(Duration::from_secs(2)).await;
        assert!(has_expired());
    }
}
