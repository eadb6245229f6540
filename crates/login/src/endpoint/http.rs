//! Requests to an identity provider.
//!
//! A key set may lie behind redirects, as long as none leads from `https:` to `http:`. A request for a token
//! follows none, so that the client's secret goes only to the configured URL.

use std::error::Error;
use std::time::Duration;

use klamm_net::peer::LoginError;
use klamm_net::tls::TlsConnector;
use klamm_net::{SecuritySettings, SettingError};
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use serde_json::Value;

use super::{BODY_BYTES_MAX, Form};

const TIMEOUT_MS: u32 = 10_000;
const REDIRECTS_MAX: usize = 10;

pub(super) struct Server {
    client: Client,
    url: Url,
}

struct Answer {
    status: StatusCode,
    moved_to: Option<Url>,
    body: Vec<u8>,
}

impl Server {
    pub(super) fn new(
        settings: &SecuritySettings,
        setting: &'static str,
        url: &str,
    ) -> Result<Self, SettingError> {
        let url = Url::parse(url).map_err(|error| SettingError::new(setting, error))?;
        // As in Kafka, the provider's trust store stands among the login module's options.
        let module = crate::login_module(settings)?;
        let builder = match url.scheme() == "https" || !module.options_under("ssl.").is_empty() {
            true => {
                let options = module.options.into_iter().collect();
                let tls =
                    TlsConnector::new(&options).map_err(|error| SettingError::new(crate::JAAS, error))?;
                klamm_http::client_builder_with(&tls)
            }
            false => klamm_http::client_builder(),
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
        let mut url = self.url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let origin = url.origin().ascii_serialization();
            let answer = self.exchange(&url, form).await.map_err(|error| {
                let cause = root_cause(&error.without_url());
                LoginError::Unavailable(format!(
                    "the identity provider at {origin} cannot be reached: {cause}"
                ))
            })?;
            let Some(next) = answer.moved_to else { return answer.into_body(&origin) };
            check_redirect(&url, &next, form.is_some())?;
            url = next;
        }
        let origin = self.url.origin().ascii_serialization();
        Err(LoginError::Refused(format!(
            "the identity provider at {origin} redirects more than {REDIRECTS_MAX} times"
        )))
    }

    async fn exchange(&self, url: &Url, form: Option<&Form>) -> reqwest::Result<Answer> {
        let request = match form {
            Some(form) => (self.client.post(url.clone()).header(AUTHORIZATION, &form.authorization))
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(form.body.clone()),
            None => self.client.get(url.clone()),
        };
        let mut response = request.header(ACCEPT, "application/json").send().await?;
        let (status, mut body) = (response.status(), Vec::new());
        let location = response.headers().get(LOCATION).filter(|_| status.is_redirection());
        let moved_to = location.and_then(|location| url.join(location.to_str().ok()?).ok());
        while body.len() <= BODY_BYTES_MAX
            && let Some(chunk) = response.chunk().await?
        {
            body.extend_from_slice(&chunk);
        }
        Ok(Answer { status, moved_to, body })
    }
}

impl Answer {
    fn into_body(self, origin: &str) -> Result<Vec<u8>, LoginError> {
        let Self { status, body, .. } = self;
        if status.is_success() {
            return Ok(body);
        }
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        let code = answer["error"].as_str().map(|code| format!(" ({code:?})")).unwrap_or_default();
        let text = format!("the identity provider at {origin} answered {status}{code}");
        let may_pass = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        Err(if may_pass { LoginError::Unavailable(text) } else { LoginError::Refused(text) })
    }
}

fn check_redirect(from: &Url, to: &Url, has_secret: bool) -> Result<(), LoginError> {
    let reason = match (from.scheme(), to.scheme()) {
        _ if has_secret => "the client's secret goes only to the configured URL",
        (_, "https") | ("http", "http") => return Ok(()),
        _ => "keys from there could be forged",
    };
    let (from, origin) = (from.origin().ascii_serialization(), to.origin().ascii_serialization());
    Err(LoginError::Refused(format!(
        "the identity provider at {from} redirects to {origin}{}, which is not followed: {reason}",
        to.path()
    )))
}

fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_neither_drops_tls_nor_carries_a_secret() {
        let check = |from: &str, to: &str, has_secret| {
            let [from, to] = [from, to].map(|scheme| Url::parse(&format!("{scheme}://a.test/b?c")).unwrap());
            check_redirect(&from, &to, has_secret).map_err(|error| error.to_string())
        };
        for (from, to) in [("http", "http"), ("http", "https"), ("https", "https")] {
            assert_eq!(check(from, to, false), Ok(()));
            assert!(check(from, to, true).unwrap_err().contains(&format!("to {to}://a.test/b, which")));
        }
        assert!(check("https", "http", false).is_err() && check("http", "file", false).is_err());
    }
}
