//! A server with its credentials. Errors name only its origin, since paths and queries often hold tokens.

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::unstable::given;
use klamm_connect_api::{Context, Error};
use klamm_http::retry_after;
use reqwest::header::{HeaderMap, HeaderName};
use reqwest::{Certificate, Client, Method, RequestBuilder, Url, redirect};

use crate::limits::{CONNECT_TIMEOUT, QUOTE_BYTES, REQUEST_TIMEOUT, TEXT_BYTES_MAX};

pub(super) struct Endpoint {
    pub(super) url: String,
    origin: String,
    client: Client,
    headers: HeaderMap,
    user: Option<String>,
    password: Option<String>,
}

impl Endpoint {
    pub(super) fn config(url_doc: &str) -> ConfigDef {
        ConfigDef::new()
            .define(Setting::string("connection.url").doc(url_doc))
            .define(
                Setting::string("connection.user")
                    .optional()
                    .doc("User for basic authentication."),
            )
            .define(
                Setting::password("connection.password")
                    .optional()
                    .doc("The user's password."),
            )
            .define(
                Setting::string("connection.ca.file")
                    .optional()
                    .doc("PEM file of additional trusted CA certificates."),
            )
            .define(
                Setting::password("http.header.Authorization")
                    .optional()
                    .doc("Any http.header.NAME is sent as a header."),
            )
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        Self::at(config, config.get("connection.url")?, "connection.user")
    }

    /// Returns the endpoint for one of several URLs, with the user from the setting `user`.
    pub(super) fn at(config: &Config, url: String, user: &str) -> Result<Self, Error> {
        let parsed = Url::parse(&url)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"));
        let origin = parsed
            .ok_or_else(|| Error::config("connection.url must be an http:// or https:// URL"))?
            .origin()
            .ascii_serialization();
        // A placeholder such as `${offset}` is filled from data, which must not choose the host that gets the
        // credentials.
        if origin.contains('$') {
            return Err(Error::config(
                "connection.url may have placeholders only after the host",
            ));
        }

        let mut headers = HeaderMap::new();
        for (name, value) in config.with_prefix("http.header.") {
            let invalid = format!("http.header.{name} is not a valid header");
            headers.insert(
                name.parse::<HeaderName>().context(&invalid)?,
                value.parse().context(invalid)?,
            );
        }

        Ok(Self {
            url,
            origin,
            client: client(config)?,
            headers,
            // An empty user counts as none.
            user: given(config, user)?,
            password: config.get("connection.password")?,
        })
    }

    pub(super) fn request(&self, method: Method, url: &str) -> RequestBuilder {
        let request = self.client.request(method, url);
        match &self.user {
            Some(user) => request.basic_auth(user, self.password.as_ref()),
            None => request,
        }
    }

    /// Returns the body of a response with a status of 2xx.
    pub(super) async fn send(&self, request: RequestBuilder) -> Result<Vec<u8>, Error> {
        self.exchange(request, TEXT_BYTES_MAX).await?.1
    }

    /// Returns the status, with the body or the error that it stands for.
    /// The outer error means that no whole response of at most `bytes_max` has arrived.
    pub(super) async fn exchange(
        &self,
        request: RequestBuilder,
        bytes_max: usize,
    ) -> Result<(u16, Result<Vec<u8>, Error>), Error> {
        let failed = format!("no answer from {}", self.origin);
        let sent = request.headers(self.headers.clone()).send().await;
        let mut response = sent
            .map_err(reqwest::Error::without_url)
            .retriable(&failed)?;

        let mut body = Vec::new();
        // Every error from here on carries the server's `Retry-After`, as the least pause before the next attempt.
        let wait = retry_after(response.headers()).unwrap_or_default();
        let broken = |error: Error| error.retry_after(wait);
        while let Some(chunk) = response
            .chunk()
            .await
            .map_err(reqwest::Error::without_url)
            .retriable(&failed)
            .map_err(broken)?
        {
            body.extend_from_slice(&chunk);
            if body.len() > bytes_max {
                return Err(broken(Error::new(format!(
                    "the response of {} is larger than {} MiB",
                    self.origin,
                    bytes_max >> 20
                ))));
            }
        }

        let status = response.status();
        if status.is_success() {
            return Ok((status.as_u16(), Ok(body)));
        }
        let quote = String::from_utf8_lossy(&body[..body.len().min(QUOTE_BYTES)]);
        let error = refusal(
            status.as_u16(),
            format!("{} answered {status}: {quote}", self.origin),
        );
        Ok((status.as_u16(), Err(error.retry_after(wait))))
    }
}

/// Returns the error for a status: one of the data, a transient one, or one of the configuration.
pub(super) fn refusal(status: u16, message: String) -> Error {
    match status {
        400 | 409 | 413 | 422 => Error::data(message),
        408 | 425 | 429 | 500.. => Error::retriable(message),
        _ => Error::new(message),
    }
}

pub(super) fn url_encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes())
        .collect::<String>()
        .replace('+', "%20")
}

/// Returns a client that follows no redirects: they turn a POST into a GET, and take headers to other hosts.
fn client(config: &Config) -> Result<Client, Error> {
    let mut builder = klamm_http::client_builder_for_own_trust()
        .user_agent(concat!("klamm-connect/", env!("CARGO_PKG_VERSION")))
        .redirect(redirect::Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(REQUEST_TIMEOUT);
    if let Some(file) = config.get::<Option<String>>("connection.ca.file")? {
        let unreadable = format!("connection.ca.file {file} cannot be read");
        builder = builder.tls_certs_merge(
            Certificate::from_pem_bundle(&std::fs::read(file).context(&unreadable)?)
                .context(unreadable)?,
        );
    }
    builder.build().context("could not create an HTTP client")
}
