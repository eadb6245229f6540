//! Applies a file of definitions between the start of a container's node and its readiness.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use klamm_broker::{Observer, Server};
use klamm_client::ClientConfig;
use klamm_config::load::LoadedConfig;
use klamm_node::process::supervisor;
use klamm_node::services::{registry, validation};
use tokio::time::{Instant, sleep};

use crate::commands::connect::Api;
use crate::commands::definitions::Stack;
use crate::runtime::{DELAY_NOTED, block_on};
use crate::terminal::failure::{Context, Failure, note};

/// How long other brokers, the registry or the worker may take to start.
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK_PAUSE: Duration = Duration::from_millis(100);

#[derive(Args, Debug)]
pub(super) struct SetupOptions {
    /// A definitions file (see klamm apply) to apply before the node is ready; set it on one node only
    #[arg(long, value_name = "FILE", env = "KLAMM_APPLY")]
    apply: Option<PathBuf>,

    /// The Connect worker that runs the connectors in the --apply file
    #[arg(
        long,
        value_name = "URL",
        env = "KLAMM_CONNECT_URL",
        hide_env_values = true
    )]
    connect: Option<String>,
}

/// A file with the services that it needs.
pub(super) struct Setup {
    /// The parsed file.
    stack: Stack,
    brokers_needed: usize,
    registry: Option<klamm_registry::Client>,
    worker: Option<Api>,
}

impl Setup {
    /// Reads the file, and holds the health check back. `None` without a file.
    pub(super) fn of(
        options: &SetupOptions,
        loaded: &LoadedConfig,
    ) -> Result<Option<Self>, Failure> {
        let Some(path) = &options.apply else {
            return Ok(None);
        };
        let stack = Stack::read(path)?;
        let lacking = |problem: &str| Failure::usage(format!("{} {problem}", path.display()));
        if !loaded.node.roles.broker {
            return Err(lacking(
                "requires a broker, but this node is a dedicated controller",
            ));
        }

        let mut registry = None;
        if stack.needs_registry() {
            // The registry in `confluent.schema.registry.url` overrides one that runs inside this node.
            let named = loaded.layers.text(validation::URL).map(str::to_owned);
            let url = named.or(registry::url_of_own(&loaded.layers)).ok_or_else(|| {
                lacking("has schemas; enable the node's registry with KAFKA_KLAMM_REGISTRY_LISTENER=0.0.0.0:8081")
            })?;
            registry =
                Some(klamm_registry::Client::new(&url).context(|| "the registry".to_owned())?);
        }

        let mut worker = None;
        if stack.needs_worker() {
            let url = options.connect.clone().ok_or_else(|| {
                lacking("has connectors; specify a Connect worker in KLAMM_CONNECT_URL, or run klamm dev, which \
                 includes one")
            })?;
            worker = Some(Api::at(url, /* token */ None));
        }

        supervisor::set_setting_up(true);
        let replicas = loaded.broker.default_replication_factor as usize;
        Ok(Some(Self {
            brokers_needed: stack.brokers_needed(replicas),
            stack,
            registry,
            worker,
        }))
    }

    /// Applies the file on a thread of its own, and calls `done` there.
    pub(super) fn start(
        self,
        server: &Server,
        done: impl FnOnce(Result<(), Failure>) + Send + 'static,
    ) {
        let node = server.observer();
        std::thread::spawn(move || done(block_on(self.apply(&node))));
    }

    async fn apply(&self, node: &Observer) -> Result<(), Failure> {
        wait_for(async || self.check_brokers(node)).await?;
        if let Some(registry) = &self.registry {
            let what = || "the schema registry".to_owned();
            wait_for(async || registry.subjects().await.map(drop).context(what)).await?;
        }
        if let Some(worker) = &self.worker {
            wait_for(async || worker.get(&["connectors"]).await.map(drop)).await?;
        }

        // The node logs in to itself as it does to other brokers.
        let (address, security) = node.own_way_in().map_err(Failure::new)?;
        let client = ClientConfig {
            bootstrap_servers: vec![address],
            security,
            ..ClientConfig::default()
        };
        self.stack
            .apply(client, self.registry.as_ref(), self.worker.as_ref())
            .await
    }

    fn check_brokers(&self, node: &Observer) -> Result<(), Failure> {
        let image = node.image().unwrap_or_default();
        let running = image.cluster.brokers().filter(|broker| !broker.fenced);
        match running.count() {
            count if count < self.brokers_needed => Err(Failure::new(format!(
                "the topics in the definitions file need {} brokers, and the cluster has {count}",
                self.brokers_needed
            ))),
            _ => Ok(()),
        }
    }
}

/// Tries until it succeeds, and says once what it waits for. Other containers may still be starting.
async fn wait_for(attempt: impl AsyncFn() -> Result<(), Failure>) -> Result<(), Failure> {
    let began = Instant::now();
    let mut is_noted = false;
    loop {
        match attempt().await {
            Err(failure) if began.elapsed() < PATIENCE => {
                if !is_noted && began.elapsed() > DELAY_NOTED {
                    is_noted = true;
                    note(&format!("{failure}; waiting"));
                }
            }
            result => return result,
        }
        sleep(LOOK_PAUSE).await;
    }
}
