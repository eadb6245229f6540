//! Keeps other web sites from using the console through a visitor's browser.

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use klamm_http::guard::Guard;
use reqwest::Url;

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

/// The console trusts the pages of its own host names, so it has no `*` that stands for all names.
pub(super) fn new(config: &Config, public: Option<&Url>) -> Guard {
    let hosts = config
        .hosts
        .iter()
        .chain([&config.listener])
        .filter(|host| !host.starts_with('*'));
    let hosts = hosts
        .cloned()
        .chain(public.and_then(Url::host_str).map(str::to_owned));
    // A proxy need not pass `Host` on, so the public origin counts beside it.
    let origins = Vec::from_iter(public.map(|url| url.origin().ascii_serialization()));
    Guard::new(&Vec::from_iter(hosts), &origins)
}

/// Only browsers use the console, so every request needs a known host name, and a change needs proof of its
/// origin.
pub(super) fn check(request: &Parts, guard: &Guard) -> Result<()> {
    let host = header(request, "host");
    if !guard.allows_host(host) {
        let remedy = "Add it with klamm console --host, or to klamm.console.hosts.";
        let text = format!("The host name “{host}” is not allowed for this console. {remedy}");
        return Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, text));
    }

    match request.method {
        Method::GET | Method::HEAD => Ok(()),
        Method::POST if is_same_origin(request, guard) => Ok(()),
        Method::POST => Err(Problem::forbidden(
            "The form was not sent from a page of this console.",
        )),
        _ => Err(Problem::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "The console accepts only GET and POST requests.",
        )),
    }
}

pub(super) fn add_headers(headers: &mut HeaderMap) {
    for (name, value) in HEADERS {
        headers
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
}

pub(super) fn header<'r>(request: &'r Parts, name: &str) -> &'r str {
    request
        .headers
        .get(name)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

/// Pages cannot forge these headers. Browsers send `Sec-Fetch-Site` only to HTTPS and loopback addresses.
fn is_same_origin(request: &Parts, guard: &Guard) -> bool {
    match header(request, "sec-fetch-site") {
        "" if guard.allows_origin(header(request, "origin")) => true,
        "" => header(request, "origin")
            .split_once("://")
            .is_some_and(|(_, host)| host == header(request, "host")),
        site => site == "same-origin",
    }
}
