//! The order in which a node's parts start and stop.
//!
//! The services are clients of their own broker. They start after it serves, and stop before it does, because
//! they leave their groups through it. Their settings are checked first, so that a wrong one stops the start
//! before the broker has registered.

use std::fmt;
use std::sync::Arc;

use klamm_broker::environment::Environment;
use klamm_broker::{Server, StartProgress};
use klamm_config::load::LoadedConfig;
use klamm_layout::store::RemoteStore;

use crate::error::Error;
#[cfg(feature = "services")]
use crate::services::{self, RunningServices, Services};

/// A step that runs once the broker serves.
type WhenServing = Box<dyn FnOnce(&Server) + Send>;

/// A node that has not started yet.
pub struct Launch {
    loaded: LoadedConfig,
    environment: Environment,
    store: Option<Arc<dyn RemoteStore>>,
    progress: Arc<StartProgress>,
    when_serving: Vec<WhenServing>,
    #[cfg(feature = "services")]
    services: Option<Services>,
}

/// A running node. Dropping it stops only the services; the broker ends with the threads of its environment.
pub struct Node {
    server: Server,
    #[cfg(feature = "services")]
    services: Option<RunningServices>,
}

impl Launch {
    /// Prepares a node that runs only the roles in `process.roles`.
    pub fn new(loaded: LoadedConfig, environment: Environment) -> Self {
        Self {
            loaded,
            environment,
            store: None,
            progress: Arc::default(),
            when_serving: Vec::new(),
            #[cfg(feature = "services")]
            services: None,
        }
    }

    /// Adds the remote store and the services that the settings ask for.
    ///
    /// # Errors
    /// If the settings of one of them are wrong.
    #[cfg(feature = "services")]
    pub fn with_services(mut self) -> Result<Self, Error> {
        self.services = Some(Services::configured(&self.loaded)?);
        self.store = services::open_store(&self.loaded)?;
        Ok(self)
    }

    /// Uses this store for tiered storage, whichever the settings name.
    #[must_use]
    pub fn with_store(mut self, store: Option<Arc<dyn RemoteStore>>) -> Self {
        self.store = store;
        self
    }

    /// Keeps `progress` current during the start.
    #[must_use]
    pub fn with_progress(mut self, progress: Arc<StartProgress>) -> Self {
        self.progress = progress;
        self
    }

    /// Runs `step` once the broker serves, after the steps added earlier. The REST proxy and the console listen by
    /// then, and the other services start afterwards.
    #[must_use]
    pub fn when_serving(mut self, step: impl FnOnce(&Server) + Send + 'static) -> Self {
        self.when_serving.push(Box::new(step));
        self
    }

    /// Starts the node. It has to be called on the control thread of the environment.
    ///
    /// # Errors
    /// If the broker cannot start. A service that cannot start is logged, and the broker goes on without it.
    pub async fn start(self) -> Result<Node, Error> {
        let started = klamm_broker::start_with_progress(
            self.loaded,
            self.environment,
            self.store,
            self.progress,
        )
        .await;
        let server = started.map_err(Error::new)?;

        // Validation comes before any announcement, or the first records would find no registry.
        #[cfg(feature = "services")]
        if let Some(services) = &self.services {
            services.connect_validation(&server);
        }
        // So do the ports of the proxy and the console, or their first callers would be refused.
        #[cfg(feature = "services")]
        let services = match self.services {
            Some(services) => Some(services.listen(&server).await),
            None => None,
        };
        for step in self.when_serving {
            step(&server);
        }

        Ok(Node {
            #[cfg(feature = "services")]
            services: services.map(|services| services.start(&server)),
            server,
        })
    }
}

impl Node {
    /// Returns the broker and controller.
    pub fn server(&self) -> &Server {
        &self.server
    }

    /// Waits until the node cannot go on, and returns the reason.
    pub async fn failed(&mut self) -> String {
        self.server.failed().await
    }

    /// Stops the services and then the broker, which hands its partitions over first.
    ///
    /// # Errors
    /// If the logs cannot be closed cleanly.
    pub async fn stop(self) -> Result<(), Error> {
        #[cfg(feature = "services")]
        if let Some(services) = self.services {
            services.stop().await;
        }
        self.server.stop().await.map_err(Error::new)
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.server.node_id())
            .finish_non_exhaustive()
    }
}
