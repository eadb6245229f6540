//! Keeps other web sites from using the console through a visitor's browser.

use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};

use crate::Config;
use crate::problem::{Problem, Result};

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer` browsers would post forms with `Origin: null`.
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub(super) fn check(request: &Parts, config: &Config) -> Result<()> {
    let host = header(request, "host");
    if !is_own_host(host, config) {
        let remedy = "Add it with klamm console --host, or to klamm.console.hosts.";
        let text = format!("The console does not answer to the name “{host}”. {remedy}");
        return Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, text));
    }
    match request.method {
        Method::GET | Method::HEAD => Ok(()),
        Method::POST if is_same_origin(request) => Ok(()),
        Method::POST => Err(Problem::forbidden("The form was not sent from a page of this console.")),
        _ => Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, "The console takes only GET and POST.")),
    }
}

pub(super) fn add_headers(headers: &mut HeaderMap) {
    for (name, value) in HEADERS {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

pub(super) fn header<'r>(request: &'r Parts, name: &str) -> &'r str {
    request.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// A site can point its own name at the console's address (DNS rebinding), so unknown names are refused.
fn is_own_host(host: &str, config: &Config) -> bool {
    let name_of = |text: &str| Some(text.parse::<Authority>().ok()?.host().to_ascii_lowercase());
    let Some(name) = name_of(host) else { return false };
    name == "localhost"
        || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || config.hosts.iter().chain([&config.listener]).any(|own| name_of(own).as_ref() == Some(&name))
}

/// Pages cannot forge these headers. Browsers send `Sec-Fetch-Site` only to HTTPS and loopback addresses.
fn is_same_origin(request: &Parts) -> bool {
    match header(request, "sec-fetch-site") {
        "" => header(request, "origin")
            .split_once("://")
            .is_some_and(|(_, host)| host == header(request, "host")),
        site => site == "same-origin",
    }
}
