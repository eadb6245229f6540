//! The HTTP client of all stores.

use std::fmt;
use std::time::Duration;

use futures_util::future::BoxFuture;
use klamm_net::tls::TlsConnector;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::redirect::{Action, Attempt, Policy};

/// The longest wait that a store can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// How long a connection may take to be made, however long a request may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const REDIRECTS_MAX: usize = 10;

/// Makes HTTP clients with Klamm's TLS provider and trusted authorities.
pub(crate) struct Client {
    /// The time for one request.
    pub(crate) timeout: Duration,
    /// `None` trusts only the machine's root certificates.
    pub(crate) trust: Option<TlsConnector>,
    /// Takes the place of the proxies in the environment.
    pub(crate) proxy: Option<reqwest::Proxy>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl HttpConnector for Client {
    /// The options keep an identity token off plain HTTP, and the wait for a metadata service short.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let option = |key| options.get_config_value(&key).unwrap_or_default();
        let builder = match &self.trust {
            Some(trust) => klamm_http::client_builder_with(trust),
            None => klamm_http::client_builder_for_own_trust(),
        };
        let mut builder = builder
            .timeout(self.timeout)
            .connect_timeout(CONNECT_TIMEOUT)
            .redirect(Policy::custom(redirect_within_origin))
            .https_only(option(ClientConfigKey::AllowHttp) == "false");
        if let Some(Ok(seconds)) = option(ClientConfigKey::ConnectTimeout)
            .strip_suffix('s')
            .map(str::parse)
        {
            builder = builder.connect_timeout(Duration::from_secs(seconds));
        }
        if let Some(proxy) = &self.proxy {
            builder = builder.no_proxy().proxy(proxy.clone());
        }

        let failed = |error: reqwest::Error| object_store::Error::Generic {
            store: "HTTP",
            source: error.into(),
        };
        builder
            .build()
            .map(|client| HttpClient::new(Patient(HttpClient::new(client))))
            .map_err(failed)
    }
}

/// Follows a redirect only within the origin. Another server would get the session token, which
/// reqwest does not know to be a secret.
fn redirect_within_origin(attempt: Attempt<'_>) -> Action {
    let is_same_origin = attempt
        .previous()
        .iter()
        .all(|url| url.origin() == attempt.url().origin());
    if is_same_origin && attempt.previous().len() <= REDIRECTS_MAX {
        attempt.follow()
    } else {
        attempt.stop()
    }
}

/// Obeys `Retry-After`. The store's retries do not know it, so a refusal is held back for that time.
#[derive(Debug)]
struct Patient(HttpClient);

impl HttpService for Patient {
    fn call<'s: 'f, 'f>(
        &'s self,
        request: HttpRequest,
    ) -> BoxFuture<'f, Result<HttpResponse, HttpError>> {
        Box::pin(async move {
            let response = self.0.execute(request).await?;
            let status = response.status();
            if !status.is_success()
                && let Some(wait) = klamm_http::retry_after(response.headers())
            {
                tracing::warn!(
                    "the object store returned {status} and asked to retry after {wait:?}"
                );
                tokio::time::sleep(wait.min(RETRY_AFTER_MAX)).await;
            }
            Ok(response)
        })
    }
}
