//! The services that run inside a node, each as a client of its broker and on a thread of its own.
//!
//! `klamm registry`, `klamm rest` and `klamm console` run the same services alone, and read their settings in the
//! same way.

pub mod console;
mod listeners;
pub mod registry;
pub mod rest;
pub mod settings;
mod thread;
pub mod validation;

use std::sync::Arc;

use klamm_broker::Server;
use klamm_config::load::LoadedConfig;
use klamm_config::{Layers, RemoteConfig};
use klamm_layout::store::RemoteStore;

use self::thread::Reporter;
pub use self::thread::ServiceHandle;
use crate::balancer::Balancer;
use crate::error::Error;

/// The services that a node's settings ask for, checked and not started yet.
pub(crate) struct Services {
    registry: Option<registry::OfNode>,
    rest: Option<rest::OfNode>,
    console: Option<console::OfNode>,
    has_balancer: bool,
    layers: Layers,
}

/// The proxy and the console listen, and the services that need the cluster have not started yet.
pub(crate) struct ListeningServices {
    registry: Option<registry::OfNode>,
    rest: Option<ServiceHandle>,
    console: Option<ServiceHandle>,
    has_balancer: bool,
}

pub(crate) struct RunningServices {
    registry: Option<ServiceHandle>,
    rest: Option<ServiceHandle>,
    console: Option<ServiceHandle>,
    balancer: Option<ServiceHandle>,
}

impl Services {
    pub(crate) fn configured(loaded: &LoadedConfig) -> Result<Self, Error> {
        Ok(Self {
            registry: registry::OfNode::configured(loaded)?,
            console: console::OfNode::configured(loaded)?,
            rest: rest::OfNode::configured(loaded)?,
            has_balancer: loaded.node.roles.broker,
            layers: loaded.layers.clone(),
        })
    }

    /// Makes the broker ask the registry that its settings name. The node's own registry connects when it starts.
    pub(crate) fn connect_validation(&self, server: &Server) {
        validation::connect_configured(&server.schemas(), &self.layers);
    }

    /// Opens the ports of the proxy and the console, which dial the broker only for a caller.
    pub(crate) async fn listen(self, server: &Server) -> ListeningServices {
        let rest = match self.rest {
            Some(rest) => Some(rest.start(server).await),
            None => None,
        };
        ListeningServices {
            registry: self.registry,
            rest,
            console: self.console.and_then(|console| console.start(server)),
            has_balancer: self.has_balancer,
        }
    }
}

impl ListeningServices {
    pub(crate) fn start(self, server: &Server) -> RunningServices {
        RunningServices {
            registry: self.registry.map(|registry| registry.start(server)),
            rest: self.rest,
            console: self.console,
            balancer: self.has_balancer.then(|| start_balancer(server)),
        }
    }
}

impl RunningServices {
    pub(crate) async fn stop(self) {
        // These two are in no group, so nothing waits for them.
        drop(self.console);
        drop(self.balancer);
        // The proxy uses the registry, so it stops first.
        for service in [self.rest, self.registry].into_iter().flatten() {
            service.stop().await;
        }
    }
}

/// Returns the store for tiered storage. `None` unless the node is a broker that has one.
pub(crate) fn open_store(loaded: &LoadedConfig) -> Result<Option<Arc<dyn RemoteStore>>, Error> {
    let remote = RemoteConfig::new(&loaded.layers);
    let is_wanted = remote.is_enabled && remote.store.is_some() && loaded.node.roles.broker;
    if !is_wanted {
        return Ok(None);
    }
    let keys = settings::secrets(&loaded.layers, "klamm.remote.", "klamm.remote.");
    let store = klamm_remote::open_following(&remote, &[keys]);
    store.map(Some).map_err(Error::new)
}

fn start_balancer(server: &Server) -> ServiceHandle {
    let balancer = Balancer::beside(server);
    let reporter = Reporter::new("balancer", Some(server.observer()));
    ServiceHandle::spawn("the balancer", reporter, move |mut stopped| async move {
        tokio::select! {
            () = balancer.run() => {}
            _ = stopped.changed() => {}
        }
        Ok(())
    })
}
