//! Keeps the pages of other web sites from using a port through a visitor's browser.
//!
//! - Browsers send `Origin` with every request that changes something, and pages cannot forge it.
//! - A page can point its own host name at this machine (DNS rebinding), and then read answers as its own
//!   origin. So a browser's `Host` has to be an address or a known name.
//!
//! Other clients pass under any name, because scrapers, proxies and other nodes use names that a node cannot
//! know.

use std::net::IpAddr;

use klamm_net::{Network, TcpNetwork};

/// The host names and origins that a port accepts from browsers.
#[derive(Debug, Clone)]
pub struct Guard {
    hosts: Vec<String>,
    origins: Vec<String>,
    checks_every_host: bool,
}

/// Why a request may not pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Foreign {
    /// A page that is not listed asks for a change.
    #[error("Requests from this origin are not allowed")]
    Origin,
    /// The host name is not known.
    #[error("Requests for this host name are not allowed")]
    Host,
}

impl Guard {
    /// Accepts IP addresses, `localhost`, the machine's name and `hosts`, whose ports are ignored. Pages of
    /// `origins` may make changes. In both lists `*` stands for all.
    pub fn new(hosts: &[String], origins: &[String]) -> Self {
        let hosts = hosts.iter().map(|host| without_port(host).to_owned());
        let hosts = hosts
            .chain(["localhost".to_owned()])
            .chain(TcpNetwork.host_name());
        Self {
            hosts: hosts.collect(),
            origins: origins.to_vec(),
            checks_every_host: false,
        }
    }

    /// Says whether the host names of clients other than browsers are checked too.
    #[must_use]
    pub fn checking_every_host(self, checks_every_host: bool) -> Self {
        Self {
            checks_every_host,
            ..self
        }
    }

    /// Checks a request. `header` looks a header up by its name in lower case.
    ///
    /// # Errors
    /// If the request may come from a page of another site.
    pub fn check<'h>(
        &self,
        method: &str,
        header: &dyn Fn(&str) -> Option<&'h [u8]>,
    ) -> Result<(), Foreign> {
        // A page can put any byte into some headers, and must not hide the header that way.
        let header = |name: &str| header(name).map(String::from_utf8_lossy);

        // Senders of CloudEvents put a bare host name into `Origin`; browsers never do.
        let origin = header("origin").filter(|origin| origin.contains(':') || *origin == "null");
        let is_safe = matches!(method, "GET" | "HEAD" | "OPTIONS");
        if !is_safe
            && origin
                .as_ref()
                .is_some_and(|origin| !self.allows_origin(origin))
        {
            return Err(Foreign::Origin);
        }

        let is_browser = origin.is_some()
            || header("sec-fetch-site").is_some()
            || header("user-agent").is_some_and(|agent| agent.contains("Gecko"));
        match header("host") {
            Some(host) if (is_browser || self.checks_every_host) && !self.allows_host(&host) => {
                Err(Foreign::Host)
            }
            _ => Ok(()),
        }
    }

    /// Checks a request that hyper has parsed.
    ///
    /// # Errors
    /// If the request may come from a page of another site.
    #[cfg(feature = "server")]
    pub fn check_head(&self, head: &axum::http::request::Parts) -> Result<(), Foreign> {
        self.check(head.method.as_str(), &|name| {
            Some(head.headers.get(name)?.as_bytes())
        })
    }

    /// Returns whether pages of this origin may make changes.
    pub fn allows_origin(&self, origin: &str) -> bool {
        is_listed(&self.origins, origin)
    }

    /// Returns whether the value of a `Host` header is an address or a known name.
    pub fn allows_host(&self, authority: &str) -> bool {
        let name = without_port(authority);
        name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || !name.is_empty() && is_listed(&self.hosts, name)
    }
}

fn without_port(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => authority,
    }
}

fn is_listed(list: &[String], name: &str) -> bool {
    list.iter()
        .any(|entry| entry == "*" || entry.eq_ignore_ascii_case(name))
}
