//! Requests to an identity provider. Redirects are not followed, so that credentials and trust stay with the
//! configured URL.

use std::error::Error;
use std::time::Duration;

use klamm_net::peer::LoginError;
use klamm_net::tls::TlsConnector;
use klamm_net::{SecuritySettings, SettingError};
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use serde_json::Value;

use super::{BODY_BYTES_MAX, Form};

const TIMEOUT_MS: u32 = 10_000;

pub(super) struct Server {
    client: Client,
    url: Url,
}

impl Server {
    pub(super) fn new(
        settings: &SecuritySettings,
        setting: &'static str,
        url: &str,
    ) -> Result<Self, SettingError> {
        let url = Url::parse(url).map_err(|error| SettingError::new(setting, error))?;
        let builder = match url.scheme() {
            // As in Kafka, the provider's trust store stands among the login module's options.
            "https" => {
                let options = crate::login_module(settings)?.options.into_iter().collect();
                let tls =
                    TlsConnector::new(&options).map_err(|error| SettingError::new(crate::JAAS, error))?;
                klamm_http::client_builder_with(&tls)
            }
            _ => klamm_http::client_builder(),
        };
        let timeout = |name| settings.number(name, TIMEOUT_MS).map(|ms| Duration::from_millis(ms.into()));
        let (connect, read) =
            (timeout("sasl.login.connect.timeout.ms")?, timeout("sasl.login.read.timeout.ms")?);
        // Requests are rare and come from any thread's runtime, so no connection is kept.
        let builder = builder.connect_timeout(connect).timeout(connect + read).pool_max_idle_per_host(0);
        let client =
            builder.redirect(Policy::none()).build().map_err(|error| SettingError::new(setting, error))?;
        Ok(Self { client, url })
    }

    pub(super) async fn fetch(&self, form: Option<&Form>) -> Result<Vec<u8>, LoginError> {
        let origin = self.url.origin().ascii_serialization();
        let (status, body) = self.exchange(form).await.map_err(|error| {
            let cause = root_cause(&error.without_url());
            LoginError::Unavailable(format!("the identity provider at {origin} cannot be reached: {cause}"))
        })?;
        if status.is_success() {
            return Ok(body);
        }
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        let code = answer["error"].as_str().map(|code| format!(" ({code:?})")).unwrap_or_default();
        let text = format!("the identity provider at {origin} answered {status}{code}");
        let may_pass = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        Err(if may_pass { LoginError::Unavailable(text) } else { LoginError::Refused(text) })
    }

    async fn exchange(&self, form: Option<&Form>) -> reqwest::Result<(StatusCode, Vec<u8>)> {
        let request = match form {
            Some(form) => (self.client.post(self.url.clone()).header(AUTHORIZATION, &form.authorization))
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(form.body.clone()),
            None => self.client.get(self.url.clone()),
        };
        let mut response = request.header(ACCEPT, "application/json").send().await?;
        let mut body = Vec::new();
        while body.len() <= BODY_BYTES_MAX
            && let Some(chunk) = response.chunk().await?
        {
            body.extend_from_slice(&chunk);
        }
        Ok((response.status(), body))
    }
}

fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
