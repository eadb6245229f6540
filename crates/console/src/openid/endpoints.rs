//! The addresses that an OpenID provider publishes.

use std::net::IpAddr;

use reqwest::Url;
use serde_json::Value;

use crate::limits::PROVIDER_TEXT_BYTES_MAX;
use crate::problem::{Problem, Result};
use crate::text::cut;

#[derive(Clone)]
pub(super) struct Endpoints {
    /// The issuer as its tokens spell it.
    pub(super) issuer: String,
    pub(super) authorization: Url,
    pub(super) token: Url,
    pub(super) keys: Url,
    pub(super) revocation: Option<Url>,
    pub(super) end_session: Option<Url>,
    /// Whether the client's secret may go into `Authorization`, as opposed to the form.
    pub(super) takes_basic: bool,
    /// Whether every answer to a login has the parameter `iss`.
    pub(super) names_issuer: bool,
}

impl Endpoints {
    /// Reads the discovery document of `issuer`, which has no `/` at its end.
    pub(super) fn read(document: &Value, issuer: &str) -> Result<Self> {
        let wrong = |fault: &str| {
            Problem::unavailable(format!("The OpenID provider's configuration {fault}."))
        };
        let named = document["issuer"]
            .as_str()
            .ok_or_else(|| wrong("does not specify an issuer"))?;
        if named.trim_end_matches('/') != issuer {
            // Microsoft Entra ID's address for all tenants has this placeholder in its issuer.
            let remedy = if named.contains("{tenantid}") {
                "the URL with your tenant id, not a multi-tenant URL"
            } else {
                "the issuer in the provider's tokens"
            };
            return Err(wrong(&format!(
                "specifies the issuer {:?}, not {issuer:?}. Set klamm.console.oidc.issuer.url to {remedy}",
                cut(named, PROVIDER_TEXT_BYTES_MAX)
            )));
        }

        let optional = |name: &str| {
            Url::parse(document[name].as_str()?)
                .ok()
                .filter(is_protected)
        };
        let required =
            |name| optional(name).ok_or_else(|| wrong(&format!("has no {name} with an https URL")));
        let methods = document["token_endpoint_auth_methods_supported"].as_array();

        Ok(Self {
            issuer: named.to_owned(),
            authorization: required("authorization_endpoint")?,
            token: required("token_endpoint")?,
            keys: required("jwks_uri")?,
            revocation: optional("revocation_endpoint"),
            end_session: optional("end_session_endpoint"),
            // Without a list, the standard's default is `client_secret_basic`.
            takes_basic: methods
                .is_none_or(|all| all.iter().any(|method| method == "client_secret_basic")),
            names_issuer: document["authorization_response_iss_parameter_supported"] == true,
        })
    }
}

/// Whether nobody on the network can read what is sent to this address.
pub(super) fn is_protected(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback = host == "localhost"
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback());
    url.scheme() == "https" || url.scheme() == "http" && is_loopback
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_document_names_its_issuer_and_sends_no_secret_in_the_clear() {
        let read = |name: &str, value: &str| {
            let mut document = json!({
                "issuer": "https://id.invalid/", "authorization_endpoint": "https://id.invalid/a",
                "token_endpoint": "https://id.invalid/t", "jwks_uri": "http://[::1]/k",
            });
            document[name] = value.into();
            Endpoints::read(&document, "https://id.invalid").ok()
        };
        assert!(
            read("end_session_endpoint", "javascript:alert(1)")
                .unwrap()
                .end_session
                .is_none()
        );
        assert!(read("issuer", "https://other.invalid").is_none());
        let of_all_tenants = Endpoints::read(
            &json!({"issuer": "https://id.invalid/{tenantid}"}),
            "https://id.invalid/common",
        );
        let reason = of_all_tenants.err().unwrap().text;
        assert!(
            reason.contains("https://id.invalid/{tenantid}") && reason.contains("your tenant id"),
            "{reason}"
        );
        assert!(read("token_endpoint", "http://id.invalid/t").is_none());
    }
}
