//! Requests to an identity provider.
//!
//! A key set may lie behind redirects, as long as none leads from `https:` to `http:`. A request for a token
//! follows none, so that the client's secret goes only to the configured URL.

use std::time::Duration;

use klamm_http::requester::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use klamm_http::requester::{
    Answer, Method, NoAnswer, Options, Request, Requester, StatusCode, Url,
};
use klamm_net::peer::LoginError;
use klamm_net::tls::TlsConnector;
use klamm_net::{SecuritySettings, SettingError};
use serde_json::Value;

use super::{BODY_BYTES_MAX, Form};

const TIMEOUT_MS: u32 = 10_000;
const REDIRECTS_MAX: usize = 10;

pub(super) struct Server {
    requester: Requester,
    url: Url,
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
        // An `http:` URL may redirect to `https:`, and then needs the `ssl.` options too.
        let has_tls = url.scheme() == "https" || !module.options_under("ssl.").is_empty();
        let tls = if has_tls {
            let connector = TlsConnector::reloading(&module.options.into_iter().collect());
            Some(connector.map_err(|error| SettingError::new(crate::JAAS, error))?)
        } else {
            None
        };

        let timeout = |name| {
            settings
                .number(name, TIMEOUT_MS)
                .map(|ms| Duration::from_millis(ms.into()))
        };
        let connect = timeout("sasl.login.connect.timeout.ms")?;
        let read = timeout("sasl.login.read.timeout.ms")?;
        let requester = Requester::new(&Options {
            tls: tls.as_ref(),
            connect_timeout: connect,
            timeout: connect + read,
            answer_bytes_max: BODY_BYTES_MAX,
            obeys_proxies: true,
            // Requests are rare and come from any thread's runtime.
            keeps_connections: false,
        });
        Ok(Self { requester, url })
    }

    pub(super) async fn fetch(&self, form: Option<&Form>) -> Result<Vec<u8>, LoginError> {
        let mut url = self.url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let origin = url.origin().ascii_serialization();
            let mut answer = self
                .exchange(&url, form)
                .await
                .map_err(|error| match error {
                    NoAnswer::TooLong(bytes_max) => LoginError::Refused(format!(
                        "the token or key set has more than {bytes_max} bytes"
                    )),
                    NoAnswer::Failed(cause) => LoginError::Unavailable(format!(
                        "the identity provider at {origin} cannot be reached: {cause}"
                    )),
                })?;
            let Some(next) = answer.moved_to.take() else {
                return body_of(answer, &origin);
            };
            check_redirect(&url, &next, form.is_some())?;
            url = next;
        }

        let origin = self.url.origin().ascii_serialization();
        Err(LoginError::Refused(format!(
            "the identity provider at {origin} redirects more than {REDIRECTS_MAX} times"
        )))
    }

    async fn exchange(&self, url: &Url, form: Option<&Form>) -> Result<Answer, NoAnswer> {
        let mut request = Request::new(Method::GET, url.clone());
        request
            .headers
            .insert(ACCEPT, HeaderValue::from_static("application/json"));

        if let Some(authorization) = form.and_then(|form| form.authorization.as_ref()) {
            let login = HeaderValue::try_from(authorization);
            request.headers.insert(
                AUTHORIZATION,
                login.map_err(|error| NoAnswer::Failed(error.to_string()))?,
            );
        }
        if let Some(form) = form {
            request.headers.insert(
                CONTENT_TYPE,
                HeaderValue::from_static("application/x-www-form-urlencoded"),
            );
            request.method = Method::POST;
            request.body = form.body.clone().into_bytes();
        }
        self.requester.send(request).await
    }
}

fn body_of(answer: Answer, origin: &str) -> Result<Vec<u8>, LoginError> {
    let Answer { status, body, .. } = answer;
    if status.is_success() {
        return Ok(body);
    }

    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    let code = answer["error"]
        .as_str()
        .map(|code| format!(" ({code:?})"))
        .unwrap_or_default();
    let text = format!("the identity provider at {origin} returned {status}{code}");
    let is_transient = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
    Err(if is_transient {
        LoginError::Unavailable(text)
    } else {
        LoginError::Refused(text)
    })
}

fn check_redirect(from: &Url, to: &Url, has_secret: bool) -> Result<(), LoginError> {
    let reason = match (from.scheme(), to.scheme()) {
        _ if has_secret => "the client secret is sent only to the configured URL",
        (_, "https") | ("http", "http") => return Ok(()),
        _ => "signing keys fetched over unencrypted HTTP could be forged",
    };

    let from = from.origin().ascii_serialization();
    let origin = to.origin().ascii_serialization();
    Err(LoginError::Refused(format!(
        "the identity provider at {from} redirects to {origin}{}, which is not followed: {reason}",
        to.path()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_neither_drops_tls_nor_carries_a_secret() {
        let check = |from: &str, to: &str, has_secret| {
            let [from, to] =
                [from, to].map(|scheme| Url::parse(&format!("{scheme}://a.test/b?c")).unwrap());
            check_redirect(&from, &to, has_secret).map_err(|error| error.to_string())
        };
        for (from, to) in [("http", "http"), ("http", "https"), ("https", "https")] {
            assert_eq!(check(from, to, false), Ok(()));
            assert!(
                check(from, to, true)
                    .unwrap_err()
                    .contains(&format!("to {to}://a.test/b, which"))
            );
        }
        assert!(check("https", "http", false).is_err() && check("http", "file", false).is_err());
    }
}
