//! Decides who may use the API. Connectors read files and may run programs, so a web page must not be able to
//! drive it.
//!
//! - [`klamm_http::guard`] keeps other pages out. On a loopback listener it checks the host name for every
//!   client.
//! - With `klamm.rest.credentials.file`, requests need HTTP Basic authentication.

use std::path::Path;

use axum::http::request::Parts;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_http::guard::{self, Foreign};
use klamm_http::server::charge_connection;
use ring::digest::{SHA256, digest};

use super::{error, header_text, set_header};
use crate::config::Config;
use crate::worker_settings::CREDENTIALS;
use crate::{Context, Error, read_properties};

const BASIC_AUTH: &str =
    "org.apache.kafka.connect.rest.basic.auth.extension.BasicAuthSecurityRestExtension";

pub(super) struct Guard {
    pages: guard::Guard,
    methods: String,
    /// Digests of `user:password`, so that the time of a comparison tells nothing.
    credentials: Option<Vec<Vec<u8>>>,
}

impl Guard {
    pub(super) fn new(
        config: &Config,
        own_hosts: [&str; 2],
        is_loopback: bool,
    ) -> Result<Self, Error> {
        let mut hosts: Vec<String> = config.get("klamm.rest.allowed.hosts")?;
        hosts.extend(own_hosts.map(str::to_owned));
        let origins: Vec<String> = config.get("access.control.allow.origin")?;
        let methods: String = config.get("access.control.allow.methods")?;
        Ok(Self {
            pages: guard::Guard::new(&hosts, &origins).checking_every_host(is_loopback),
            methods: if methods.is_empty() {
                "GET,POST,HEAD".to_owned()
            } else {
                methods
            },
            credentials: credentials(config)?,
        })
    }

    /// Returns the answer to a request that may not pass. A signed one needs no credentials.
    pub(super) fn refusal(&self, head: &Parts, is_signed: bool) -> Option<Response> {
        let header = |name| header_text(&head.headers, name);
        if let Err(foreign) = self.pages.check_head(head) {
            let setting = match foreign {
                Foreign::Origin => "access.control.allow.origin",
                Foreign::Host => "klamm.rest.allowed.hosts",
            };
            return Some(error(403, &format!("{foreign}; see {setting}")));
        }

        // The `?` lets the request pass if it needs no credentials.
        let known = self.credentials.as_ref()?;
        // A signature is checked by the route's handler, and browsers send `OPTIONS` without credentials.
        if is_signed || head.method == "OPTIONS" {
            return None;
        }

        let basic = header("authorization")
            .and_then(|credentials| credentials.split_once(' '))
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
        let given = basic.and_then(|(_, text)| BASE64_STANDARD.decode(text).ok());
        if let Some(given) = given.filter(|given| known.contains(&hash(given))) {
            let user = String::from_utf8_lossy(
                given.split(|byte| *byte == b':').next().unwrap_or_default(),
            );
            // The login is valid. The request passes unless its user has too many others under way.
            return charge_connection(&head.extensions, Some(&user))
                .err()
                .map(|spent| error(429, &spent.to_string()));
        }

        let mut response = error(401, "User cannot access the resource.");
        set_header(&mut response, "www-authenticate", "Basic realm=\"Connect\"");
        Some(response)
    }

    pub(super) fn add_cors_headers(&self, head: &Parts, response: &mut Response) {
        let Some(origin) =
            header_text(&head.headers, "origin").filter(|origin| self.pages.allows_origin(origin))
        else {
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
}

/// Reads the users for Basic authentication. An extension that cannot run stops the start, or the
/// API would be open without the operator knowing.
fn credentials(config: &Config) -> Result<Option<Vec<Vec<u8>>>, Error> {
    let path: Option<String> = config.get(CREDENTIALS)?;
    let extensions: Vec<String> = config.get("rest.extension.classes")?;
    if let Some(class) = extensions
        .iter()
        .find(|class| *class != BASIC_AUTH || path.is_none())
    {
        let advice =
            format!("Java extensions cannot run; for Basic authentication set {CREDENTIALS}");
        return Err(Error::invalid_value(
            "rest.extension.classes",
            class,
            advice,
        ));
    }

    let Some(path) = path else { return Ok(None) };
    let users = read_properties(Path::new(&path)).context(CREDENTIALS)?;
    Ok(Some(
        users
            .iter()
            .map(|(user, password)| hash(format!("{user}:{password}").as_bytes()))
            .collect(),
    ))
}

fn hash(bytes: &[u8]) -> Vec<u8> {
    digest(&SHA256, bytes).as_ref().to_vec()
}
