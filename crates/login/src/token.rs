//! OAUTHBEARER: tokens from an identity provider, from a file or the program, or unsecured for development.
//!
//! All connections of a client share one token. A login fetches the next one once most of its life has
//! passed; while the identity provider is down, the old one is used until it expires.

use std::sync::Arc;

use klamm_net::peer::{Authenticator, LoginError, StartedExchange};
use klamm_net::{BoxFuture, HeldToken, SecuritySettings, SettingError};
use klamm_security::jaas::LoginModule;
use klamm_security::sasl::oauthbearer::unsecured::UnsecuredLogin;
use klamm_security::sasl::{Login, Mechanism, oauthbearer};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::JAAS;
use crate::clock::now_ms;
use crate::endpoint::Endpoint;
use crate::token_request::TokenRequest;

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
/// The pause between attempts to replace a token that is still valid.
const RETRY_MS: i64 = 10_000;

pub(crate) struct Tokens {
    source: Source,
    extensions: Vec<(String, String)>,
}

enum Source {
    Grant(Box<Grant>),
    /// Read for each login, since another program renews it.
    File(Endpoint),
    Held(HeldToken),
    /// Asked for each login.
    Provider(Arc<dyn Fn() -> BoxFuture<'static, Result<String, String>> + Send + Sync>),
    Unsecured(UnsecuredLogin),
}

struct Grant {
    endpoint: Endpoint,
    request: TokenRequest,
    refresh_factor: f64,
    current: Mutex<Token>,
}

#[derive(Default)]
struct Token {
    text: String,
    refresh_ms: i64,
    expires_ms: i64,
}

impl Tokens {
    pub(crate) fn new(
        settings: &SecuritySettings,
        module: &LoginModule,
    ) -> Result<Self, SettingError> {
        // The program may have given a token, or a function that returns tokens. Either comes before the settings.
        let held = settings.held_token().cloned().map(Source::Held);
        if let Some(source) = held.or_else(|| settings.token_provider().map(Source::Provider)) {
            let extensions = module.options_under("extension_").into_iter().collect();
            return Ok(Self { source, extensions });
        }

        TokenRequest::warn_of_plugin(settings);
        let unsecured = module.options_under("unsecuredLogin");
        let source = match Endpoint::new(settings, URL)? {
            Some(endpoint) if endpoint.is_file() => Source::File(endpoint),
            Some(endpoint) => Source::Grant(Box::new(Grant {
                endpoint,
                request: TokenRequest::new(settings, module)?,
                // The default and the range are Kafka's.
                refresh_factor: settings
                    .number("sasl.login.refresh.window.factor", 0.8_f64)?
                    .clamp(0.5, 1.0),
                current: Mutex::default(),
            })),
            None if unsecured.is_empty() => {
                return Err(SettingError::new(
                    URL,
                    "required for OAUTHBEARER to fetch tokens",
                ));
            }
            None => Source::Unsecured(
                UnsecuredLogin::from_options(&unsecured)
                    .map_err(|error| SettingError::new(JAAS, error))?,
            ),
        };

        let extensions =
            ["extension_", "unsecuredLoginExtension_"].map(|prefix| module.options_under(prefix));
        Ok(Self {
            source,
            extensions: extensions.into_iter().flatten().collect(),
        })
    }
}

impl Authenticator for Tokens {
    fn mechanism(&self) -> &'static str {
        Mechanism::OauthBearer.name()
    }

    fn begin<'a>(&'a self, _host: &'a str) -> BoxFuture<'a, Result<StartedExchange, LoginError>> {
        Box::pin(async {
            let token = match &self.source {
                Source::Grant(grant) => grant.token().await?,
                Source::File(endpoint) => endpoint.get().await?,
                Source::Held(token) => token.get(),
                Source::Provider(provide) => provide().await.map_err(|reason| {
                    LoginError::Unavailable(format!("the token provider failed: {reason}"))
                })?,
                Source::Unsecured(login) => login.token(now_ms()),
            };
            Ok(crate::begin(
                &Login::OauthBearer {
                    token,
                    extensions: self.extensions.clone(),
                },
                "",
            ))
        })
    }
}

impl Grant {
    async fn token(&self) -> Result<String, LoginError> {
        let mut current = self.current.lock().await;
        if now_ms() >= current.refresh_ms {
            // Set first, so that it also holds if the caller gives up on a provider that hangs.
            current.refresh_ms = current.expires_ms.min(now_ms() + RETRY_MS);
            match self.fetch().await {
                Ok(token) => *current = token,
                Err(error) if now_ms() < current.expires_ms => {
                    tracing::warn!("{error}; keeping the current token")
                }
                Err(error) => return Err(error),
            }
        }
        Ok(current.text.clone())
    }

    async fn fetch(&self) -> Result<Token, LoginError> {
        let form = self.request.form().await?;
        let asked_ms = now_ms();
        let answer: Value =
            serde_json::from_str(&self.endpoint.fetch(Some(&form)).await?).unwrap_or_default();
        let text = answer["access_token"]
            .as_str()
            .or(answer["id_token"].as_str());
        let text = text.ok_or_else(|| {
            LoginError::Refused(format!("the response from {URL} has no access_token"))
        })?;

        let stated_ms = answer["expires_in"]
            .as_i64()
            .unwrap_or(0)
            .saturating_mul(1000);
        let expires_ms = oauthbearer::expiry_ms(text).unwrap_or(asked_ms.saturating_add(stated_ms));
        let refresh_ms =
            asked_ms as f64 + (expires_ms as f64 - asked_ms as f64) * self.refresh_factor;
        Ok(Token {
            text: text.to_owned(),
            refresh_ms: refresh_ms as i64,
            expires_ms,
        })
    }
}
