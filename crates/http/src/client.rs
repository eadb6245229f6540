//! HTTP clients that use the same cryptography, root certificates and resolver as the rest of Klamm.

use std::time::Duration;

use klamm_net::tls::{self, TlsConnector};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::{HeaderMap, RETRY_AFTER};

use crate::requester::is_loopback;

/// Returns a builder for a client that trusts the machine's root certificates.
///
/// The client also builds on a machine without any, such as an empty container: `http://` works there, and
/// `https://` fails at the handshake. The builder's own options for TLS have no effect.
pub fn client_builder() -> reqwest::ClientBuilder {
    builder().tls_backend_preconfigured(tls::machine_config())
}

/// Returns a builder like [`client_builder`] for a client of one server. It reaches loopback without a proxy.
pub fn client_builder_for(url: &str) -> reqwest::ClientBuilder {
    let is_local =
        reqwest::Url::parse(url).is_ok_and(|url| url.host_str().is_some_and(is_loopback));
    if is_local {
        client_builder().no_proxy()
    } else {
        client_builder()
    }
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

fn builder() -> reqwest::ClientBuilder {
    reqwest::Client::builder().dns_resolver(std::sync::Arc::new(SharedResolver))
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
