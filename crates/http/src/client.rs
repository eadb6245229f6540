//! HTTP clients that use the same cryptography, root certificates and resolver as the rest of Klamm.
//!
//! They use the proxies in the environment for all hosts except loopback.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper_util::client::proxy::matcher::Matcher;
use klamm_net::tls::{self, TlsConnector};
use klamm_net::{SecuritySettings, SettingError};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::{HeaderMap, RETRY_AFTER};
use reqwest::{Proxy, Url};

use crate::requester::proxy_for;

/// Returns a builder for a client that trusts the machine's root certificates.
///
/// The client also builds on a machine without any, such as an empty container: `http://` works there, and
/// `https://` fails at the handshake. The builder's own options for TLS have no effect.
pub fn client_builder() -> reqwest::ClientBuilder {
    builder().tls_backend_preconfigured(tls::machine_config())
}

/// Returns a builder like [`client_builder`] that takes further authorities and an identity. reqwest needs a
/// default provider of cryptography for that, so this is not for code that runs in a user's program.
pub fn client_builder_for_own_trust() -> reqwest::ClientBuilder {
    tls::install_provider();
    let roots = tls::machine_roots();
    builder().tls_certs_only(
        roots
            .iter()
            .filter_map(|root| reqwest::Certificate::from_der(root).ok()),
    )
}

/// Returns a builder for a client that uses the trust store and the key store of `ssl.*` settings.
pub fn client_builder_with(tls: &TlsConnector) -> reqwest::ClientBuilder {
    builder().tls_backend_preconfigured(std::sync::Arc::unwrap_or_clone(tls.config()))
}

/// Returns a builder for the client of a cluster's service at this URL. Besides the machine's root certificates, it
/// trusts the trust store of that cluster's client settings.
///
/// # Errors
/// When the URL needs TLS, and the trust store cannot be used.
pub fn client_builder_for_service(
    url: &str,
    cluster: &SecuritySettings,
) -> Result<reqwest::ClientBuilder, SettingError> {
    let has_tls = Url::parse(url).is_ok_and(|url| url.scheme() == "https");
    let connector = if has_tls {
        TlsConnector::for_services(cluster)?
    } else {
        None
    };
    Ok(connector
        .as_ref()
        .map_or_else(client_builder, client_builder_with))
}

fn builder() -> reqwest::ClientBuilder {
    let proxies = Matcher::from_env();
    reqwest::Client::builder()
        .dns_resolver(std::sync::Arc::new(SharedResolver))
        .proxy(Proxy::custom(move |target| proxy_url(&proxies, target)))
}

/// Returns the proxy for a target. reqwest accepts its credentials only as part of the URL.
fn proxy_url(proxies: &Matcher, target: &Url) -> Option<Url> {
    let proxy = proxy_for(proxies, &target.as_str().parse().ok()?)?;
    let mut url = Url::parse(&proxy.uri().to_string()).ok()?;

    if let Some(header) = proxy.basic_auth() {
        let encoded = header.as_bytes().strip_prefix(b"Basic ")?;
        let credentials = String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()?;
        let (user, password) = credentials.split_once(':')?;
        let [user, password] =
            [user, password].map(|part| utf8_percent_encode(part, NON_ALPHANUMERIC).to_string());
        url.set_username(&user).ok()?;
        url.set_password(Some(&password)).ok()?;
    }
    Some(url)
}

struct SharedResolver;

impl Resolve for SharedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        // reqwest replaces port 0 with that of the URL.
        Box::pin(async move {
            Ok(Box::new(klamm_net::resolve(name.as_str(), 0).await?.into_iter()) as Addrs)
        })
    }
}

/// Reads `Retry-After`, which has seconds or a date.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    text.parse().ok().map(Duration::from_secs).or_else(|| {
        let date = jiff::fmt::rfc2822::DateTimeParser::new()
            .parse_timestamp(text)
            .ok()?;
        date.duration_since(jiff::Timestamp::now()).try_into().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proxy_keeps_its_credentials_and_is_not_used_for_loopback() {
        let proxy = "http://ann:a%3A%40%2541@proxy.test:3128/";
        let proxies = Matcher::builder()
            .all(proxy)
            .no("direct.test")
            .build_strict()
            .unwrap();
        for (target, expected) in [
            ("http://store.test", Some(proxy)),
            ("https://store.test:9000", Some(proxy)),
            ("http://direct.test", None),
            ("http://localhost:8081", None),
            ("https://127.0.0.2", None),
            ("http://[::1]:8081", None),
        ] {
            let chosen = proxy_url(&proxies, &target.parse().unwrap());
            assert_eq!(chosen.as_ref().map(Url::as_str), expected, "{target}");
        }
    }

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        let wait = |text: &str| {
            retry_after(&HeaderMap::from_iter([(
                RETRY_AFTER,
                text.parse().unwrap(),
            )]))
        };
        assert_eq!(wait("30"), Some(Duration::from_secs(30)));
        assert!(wait("Tue, 31 Dec 2999 23:59:59 GMT").is_some());
        assert_eq!(
            ["Fri, 31 Dec 1999 23:59:59 GMT", "-1", "soon"].map(wait),
            [None; 3]
        );
    }
}
