//! The sockets of `listeners` and `admin.listeners`, and the address that the worker advertises.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use klamm_http::server::Handler;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::node::{NodeApi, NodeState};
use super::{Api, Guard, ResponseHeaders};
use crate::config::Config;
use crate::herder::{Address, Herder};
use crate::limits::HOUSEKEEPING_INTERVAL;
use crate::rights::Logins;
use crate::{Background, Context, Error, https};

/// The number of connections that may wait to be accepted on a listener without a host.
const BACKLOG: u32 = 1024;

/// Bound sockets. Connections wait in their backlog until the worker has started.
pub(crate) struct Listeners {
    regular: Vec<Listener>,
    /// `None` if the regular listeners serve `/admin` too.
    admin: Option<Vec<Listener>>,
    advertised_scheme: &'static str,
    advertised_host: String,
    advertised_port: u16,
}

struct Listener {
    scheme: &'static str,
    host: String,
    address: SocketAddr,
    socket: TcpListener,
}

impl Listeners {
    pub(crate) async fn bind(config: &Config) -> Result<Self, Error> {
        let regular = bind_all(config, "listeners").await?;
        // An empty `admin.listeners` turns `/admin` off, so it differs from a missing one.
        let has_admin = config.settings().contains_key("admin.listeners");
        let admin = if has_admin {
            Some(bind_all(config, "admin.listeners").await?)
        } else {
            None
        };

        let scheme: Option<String> = config.get("rest.advertised.listener")?;
        let candidates = regular.iter().filter(|listener| {
            scheme
                .as_ref()
                .is_none_or(|scheme| scheme.eq_ignore_ascii_case(listener.scheme))
        });
        // `http` sorts before `https`, so it is advertised if both are allowed.
        let advertised = candidates
            .min_by_key(|listener| listener.scheme)
            .ok_or_else(|| {
                Error::config("there is no listener to advertise; see rest.advertised.listener")
            })?;

        let advertised_host = match config.get("rest.advertised.host.name")? {
            Some(host) => host,
            // Other workers cannot connect to 0.0.0.0, so the machine's name is advertised.
            None if advertised.address.ip().is_unspecified() => rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned(),
            None => advertised.host.clone(),
        };
        let advertised_port = config
            .get::<Option<_>>("rest.advertised.port")?
            .unwrap_or(advertised.address.port());

        Ok(Self {
            advertised_scheme: advertised.scheme,
            advertised_host,
            advertised_port,
            regular,
            admin,
        })
    }

    pub(crate) fn address(&self) -> Address {
        let id = authority(&self.advertised_host, self.advertised_port);
        Address {
            url: format!("{}://{id}/", self.advertised_scheme),
            id,
            namespace: Vec::new(),
        }
    }

    pub(crate) fn admin_url(&self) -> Option<String> {
        self.admin
            .as_ref()
            .unwrap_or(&self.regular)
            .first()
            .map(|listener| format!("{}://{}", listener.scheme, listener.address))
    }

    /// Serves the REST API on all sockets, until the herder is cancelled or the returned tasks are dropped.
    pub(crate) fn serve(self, herder: &Arc<Herder>) -> Result<Vec<Background>, Error> {
        let config = &herder.settings.config;
        let regular_count = self.regular.len();
        let is_combined = self.admin.is_none();

        // A worker that checks ACLs keeps a client of the cluster for each caller, and this task closes the idle
        // ones. Other workers have no `logins`.
        let logins = Logins::of(herder)?;
        let mut servers = Vec::from_iter(logins.clone().map(|logins| {
            Background::spawn(Box::pin(async move {
                loop {
                    tokio::time::sleep(HOUSEKEEPING_INTERVAL).await;
                    logins.callers.forget_idle();
                }
            }))
        }));

        for (index, listener) in self
            .regular
            .into_iter()
            .chain(self.admin.into_iter().flatten())
            .enumerate()
        {
            let is_regular = index < regular_count;
            let api = Arc::new(Api {
                herder: Arc::clone(herder),
                logins: logins.clone(),
                scheme: listener.scheme,
                serves_connectors: is_regular,
                serves_admin: is_combined || !is_regular,
                guard: listener.guard(config, &self.advertised_host)?,
                // `response.http.headers.config` does not apply to the admin listeners.
                headers: if is_regular {
                    ResponseHeaders::new(config)?
                } else {
                    ResponseHeaders::default()
                },
            });

            // This name is the prefix of the listener's TLS settings.
            let setting = if is_regular {
                "listeners"
            } else {
                "admin.listeners"
            };
            let handler: Handler = Arc::new(move |request| Arc::clone(&api).serve(request).boxed());
            servers.push(listener.serve(
                config,
                setting,
                handler,
                Arc::clone(herder).cancelled().boxed(),
            )?);
        }
        Ok(servers)
    }

    /// Serves a dedicated node until `stopping` is dropped.
    pub(crate) fn serve_node(
        self,
        config: &Config,
        node: &Arc<NodeState>,
        stopping: &watch::Sender<()>,
    ) -> Result<Vec<Background>, Error> {
        let serve = |listener: Listener| {
            let api = Arc::new(NodeApi {
                node: Arc::clone(node),
                guard: listener.guard(config, &self.advertised_host)?,
            });
            let handler: Handler = Arc::new(move |request| Arc::clone(&api).serve(request).boxed());
            let mut stopping = stopping.subscribe();
            listener.serve(
                config,
                "listeners",
                handler,
                Box::pin(async move { _ = stopping.changed().await }),
            )
        };
        self.regular.into_iter().map(serve).collect()
    }
}

impl Listener {
    fn guard(&self, config: &Config, advertised_host: &str) -> Result<Guard, Error> {
        Guard::new(
            config,
            [&self.host, advertised_host],
            self.address.ip().is_loopback(),
        )
    }

    fn serve(
        self,
        config: &Config,
        setting: &str,
        handler: Handler,
        cancelled: BoxFuture<'static, ()>,
    ) -> Result<Background, Error> {
        let tls = (self.scheme == "https")
            .then(|| https::acceptor(config, setting))
            .transpose()?;
        let serving = klamm_http::server::serve(self.socket, tls.as_ref(), handler);
        Ok(Background::spawn(Box::pin(async move {
            tokio::select! {
                never = serving => match never {},
                () = cancelled => {}
            }
        })))
    }
}

async fn bind_all(config: &Config, setting: &str) -> Result<Vec<Listener>, Error> {
    let mut listeners = Vec::new();
    for url in config.get::<Vec<String>>(setting)? {
        let (scheme, host, port) = parse(&url).ok_or_else(|| {
            Error::invalid_value(setting, &url, "write http://HOST:PORT or https://HOST:PORT")
        })?;
        let socket = match host.trim_matches(['[', ']']) {
            "" => klamm_net::bind_all_interfaces(port, BACKLOG),
            interface => TcpListener::bind((interface, port)).await,
        };
        let socket = socket.context(format!("Cannot listen on {url} ({setting})"))?;

        let mut address = socket.local_addr()?;
        if host.is_empty() {
            // A URL with this address works even on a machine that has IPv6 disabled.
            address.set_ip(Ipv4Addr::UNSPECIFIED.into());
        }
        listeners.push(Listener {
            scheme,
            host: host.to_owned(),
            address,
            socket,
        });
    }
    Ok(listeners)
}

/// Returns `HOST:PORT` for a URL. An IPv6 address gets brackets, which `rest.advertised.host.name` may lack.
fn authority(host: &str, port: u16) -> String {
    if host.parse::<std::net::Ipv6Addr>().is_ok() {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

fn parse(url: &str) -> Option<(&'static str, &str, u16)> {
    let (scheme, authority) = url.trim_end_matches('/').split_once("://")?;
    let (host, port) = authority.rsplit_once(':')?;
    Some((
        ["http", "https"]
            .into_iter()
            .find(|known| known.eq_ignore_ascii_case(scheme))?,
        host,
        port.parse().ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_address_has_one_pair_of_brackets() {
        let written = ["::1", "[::1]", "127.0.0.1", "worker"].map(|host| authority(host, 8083));
        assert_eq!(
            written,
            ["[::1]:8083", "[::1]:8083", "127.0.0.1:8083", "worker:8083"]
        );
    }
}
