//! All clusters of a console behind their one port.

use std::sync::Arc;

use klamm_http::guard::Guard;
use klamm_http::server::Bodies;
use reqwest::Url;

use super::guard;
use crate::connect::Connect;
use crate::visit::place::{PathPrefix, public_url, split_cluster};
use crate::visit::sessions::Sessions;
use crate::visit::{Budgets, Console};
use crate::{Access, Config, ServerError};

pub(super) struct Site {
    /// Never empty. The first also answers at the root.
    pub(super) consoles: Vec<Arc<Console>>,
    pub(super) public: Option<Url>,
    pub(super) guard: Guard,
    pub(super) bodies: Bodies,
    pub(super) budgets: Arc<Budgets>,
}

impl Site {
    pub(super) fn new(config: &Config, port: u16) -> Result<Self, ServerError> {
        let public = config.public_url.as_deref().map(public_url).transpose()?;
        let names: Arc<[String]> = config
            .clusters
            .iter()
            .map(|cluster| cluster.name.clone())
            .collect();
        // A cluster's name becomes a part of addresses and of a cookie's name.
        for (at, name) in names.iter().enumerate() {
            let is_plain = name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
            if name.is_empty() || !is_plain || names[..at].contains(name) {
                return Err(ServerError::ClusterName(name.clone()));
            }
        }

        // The limits on the visitors' work hold for all clusters together.
        let budgets = Arc::new(Budgets::default());
        let console = |name: Option<&str>, config: Config| {
            let connect = |url| {
                let http = klamm_http::client_builder_for_service(url, &config.client.security);
                Connect::new(url, http.map_err(ServerError::ConnectTrust)?)
                    .ok_or(ServerError::ConnectUrl)
            };
            let path_prefix = PathPrefix::new(public.as_ref(), name);
            // Browsers share cookies among the ports of a host, so the cookie's name has the port. Processes that
            // share their sessions must agree on the name, so they take the public port.
            let shares_sessions =
                matches!(&config.access, Access::OpenId(openid) if openid.session_secret.is_some());
            let port = match public.as_ref().and_then(Url::port_or_known_default) {
                Some(public_port) if shares_sessions => public_port,
                _ => port,
            };
            let cookie = name.map_or(format!("klamm-{port}"), |name| {
                format!("klamm-{port}-{name}")
            });

            Ok(Arc::new(Console {
                connect: config.connect_url.as_deref().map(connect).transpose()?,
                budgets: budgets.clone(),
                sessions: Sessions::new(&config, cookie)?,
                receipts: Default::default(),
                name: name.map(str::to_owned),
                names: names.clone(),
                path_prefix,
                config: config.into(),
            }))
        };

        let consoles = match &config.clusters[..] {
            [] => vec![console(None, config.clone())?],
            all => all
                .iter()
                .map(|cluster| console(Some(&cluster.name), config.of(cluster)))
                .collect::<Result<_, ServerError>>()?,
        };
        Ok(Self {
            consoles,
            guard: guard::new(config, public.as_ref()),
            public,
            bodies: Bodies::default(),
            budgets,
        })
    }

    /// Returns the cluster that a request's path leads to, and the path within it.
    pub(super) fn locate<'p>(&self, path: &'p str) -> (&Arc<Console>, &'p str) {
        let first = &self.consoles[0];
        let path = first.path_prefix.strip(path);
        let (name, rest) = split_cluster(path);
        name.and_then(|name| self.named(name))
            .map_or((first, path), |console| (console, rest))
    }

    pub(super) fn named(&self, name: &str) -> Option<&Arc<Console>> {
        self.consoles
            .iter()
            .find(|console| console.name.as_deref().unwrap_or_default() == name)
    }
}
