//! Decides who may use the API. Connectors read files and may run programs, so a web page must not be able to
//! drive it.
//!
//! - Browsers send `Origin` with every request that changes something. It has to be in
//!   `access.control.allow.origin`.
//! - A page can point its own host name at this machine (DNS rebinding), and then read settings as its own
//!   origin. So on a loopback listener, and for browsers on any listener, `Host` has to be an address or a
//!   name of this worker.
//! - With `klamm.rest.credentials.file`, requests need HTTP Basic authentication.

use std::net::IpAddr;
use std::path::Path;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine};
use ring::digest::{SHA256, digest};

use super::{error, header_text, set_header};
use crate::config::Config;
use crate::{Context, Error, read_properties};

const CREDENTIALS: &str = "klamm.rest.credentials.file";
const BASIC_AUTH: &str = "org.apache.kafka.connect.rest.basic.auth.extension.BasicAuthSecurityRestExtension";

pub(super) struct Guard {
    origins: Vec<String>,
    methods: String,
    hosts: Vec<String>,
    is_loopback: bool,
    /// Digests of `user:password`, so that the time of a comparison tells nothing.
    credentials: Option<Vec<Vec<u8>>>,
}

impl Guard {
    pub(super) fn new(config: &Config, own_hosts: [&str; 2], is_loopback: bool) -> Result<Self, Error> {
        let mut hosts: Vec<String> = config.get("klamm.rest.allowed.hosts")?;
        hosts.extend(own_hosts.into_iter().chain(["localhost"]).map(str::to_owned));
        let methods: String = config.get("access.control.allow.methods")?;
        Ok(Self {
            origins: config.get("access.control.allow.origin")?,
            methods: if methods.is_empty() { "GET,POST,HEAD".to_owned() } else { methods },
            credentials: credentials(config)?,
            hosts,
            is_loopback,
        })
    }

    /// Returns the answer to a request that may not pass. A signed one needs no credentials.
    pub(super) fn refusal(&self, head: &Parts, is_signed: bool) -> Option<Response> {
        let header = |name| header_text(&head.headers, name);
        if !head.method.is_safe() && header("origin").is_some_and(|origin| !self.allows(origin)) {
            return Some(error(
                403,
                "Requests from this web page are refused; see access.control.allow.origin",
            ));
        }
        let is_browser = header("user-agent").is_some_and(|agent| agent.contains("Gecko"));
        if (self.is_loopback || is_browser) && header("host").is_some_and(|host| !self.is_own(host)) {
            return Some(error(
                403,
                "Requests under this host name are refused; see klamm.rest.allowed.hosts",
            ));
        }
        let known = self.credentials.as_ref().filter(|_| !is_signed && head.method != "OPTIONS")?;
        let basic = header("authorization")
            .and_then(|it| it.split_once(' '))
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
        if basic
            .and_then(|(_, text)| BASE64_STANDARD.decode(text).ok())
            .is_some_and(|given| known.contains(&hash(&given)))
        {
            return None;
        }
        let mut response = error(401, "User cannot access the resource.");
        set_header(&mut response, "www-authenticate", "Basic realm=\"Connect\"");
        Some(response)
    }

    pub(super) fn add_cors_headers(&self, head: &Parts, response: &mut Response) {
        let Some(origin) = header_text(&head.headers, "origin").filter(|origin| self.allows(origin)) else {
            return;
        };
        set_header(response, "access-control-allow-origin", origin);
        set_header(response, "vary", "Origin");
        if head.headers.contains_key("access-control-request-method") {
            set_header(response, "access-control-allow-methods", &self.methods);
            set_header(response, "access-control-allow-headers", "Content-Type");
            set_header(response, "access-control-max-age", "60");
        }
    }

    fn allows(&self, origin: &str) -> bool {
        is_listed(&self.origins, origin)
    }

    fn is_own(&self, authority: &str) -> bool {
        let Ok(authority) = authority.parse::<Authority>() else { return false };
        authority.host().trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || is_listed(&self.hosts, authority.host())
    }
}

fn is_listed(list: &[String], name: &str) -> bool {
    list.iter().any(|entry| entry == "*" || entry.eq_ignore_ascii_case(name))
}

/// An extension that cannot run stops the start, or the API would be open without the operator knowing.
fn credentials(config: &Config) -> Result<Option<Vec<Vec<u8>>>, Error> {
    let path: Option<String> = config.get(CREDENTIALS)?;
    let extensions: Vec<String> = config.get("rest.extension.classes")?;
    if let Some(class) = extensions.iter().find(|class| *class != BASIC_AUTH || path.is_none()) {
        let advice = format!("Java extensions cannot run; for Basic authentication set {CREDENTIALS}");
        return Err(Error::invalid_value("rest.extension.classes", class, advice));
    }
    let Some(path) = path else { return Ok(None) };
    let users = read_properties(Path::new(&path)).context(CREDENTIALS)?;
    Ok(Some(users.iter().map(|(user, password)| hash(format!("{user}:{password}").as_bytes())).collect()))
}

fn hash(bytes: &[u8]) -> Vec<u8> {
    digest(&SHA256, bytes).as_ref().to_vec()
}
