//! One process of a mirror. Nodes with the same file share the work, with each other and with MirrorMaker.
//!
//! Public functions return boxed futures and are never inlined, so that their machine code exists only once.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use klamm_connect::{
    Background, DedicatedListener, DedicatedNode, DedicatedWorker, Error, Plugins,
};
use klamm_exact::FlowStatus;
use tokio::time::sleep;

use crate::limits::STATUS_INTERVAL;
use crate::source::reads_committed;
use crate::status::StatusMetrics;
use crate::{
    CHECKPOINT_CONNECTOR, Flow, HEARTBEAT_CONNECTOR, MirrorFile, Observer, SOURCE_CONNECTOR,
};

/// A Connect worker for each flow of a file. Dropping the node ends them as a crash would.
pub struct Node {
    workers: DedicatedNode,
    statuses: Arc<StatusMetrics>,
    observers: Vec<Background>,
}

impl Node {
    /// Starts the flows into the clusters `targets`, or all flows if there are none. `listen` is the
    /// `host:port` for `/metrics`.
    ///
    /// Only wrong settings are an error. Clusters that don't answer are retried in the background.
    #[inline(never)]
    pub fn start<'a>(
        file: &'a MirrorFile,
        targets: &'a [String],
        listen: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move {
            let mut flows = Vec::new();
            for (source, target) in file.pairs(targets) {
                // A flow that is not enabled still has a worker if it writes heartbeats.
                if file.has_worker(source, target)? {
                    flows.push(file.flow(source, target)?);
                }
            }
            if flows.is_empty() {
                return Err(Error::config(
                    "no replication flow has one of the selected clusters as its target; set \
                     SOURCE->TARGET.enabled=true",
                ));
            }
            for flow in &flows {
                check(file, flow)?;
            }

            let mut node = Self::with_workers(
                file,
                flows.iter().map(|flow| worker(file, flow)).collect(),
                listen,
            )
            .await?;

            // Observers only feed `/metrics`, so a node without a listener needs none.
            if node.url().is_some() {
                for flow in flows.iter().filter(|flow| flow.is_on("enabled")) {
                    let observing = observe(Observer::new(flow)?, Arc::clone(&node.statuses));
                    node.observers.push(Background::spawn(Box::pin(observing)));
                }
            }
            Ok(node)
        })
    }

    /// Starts a node without workers, which serves the statuses that [`Node::publish`] is given.
    #[inline(never)]
    pub fn metrics_only<'a>(
        file: &'a MirrorFile,
        listen: &'a str,
    ) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move { Self::with_workers(file, Vec::new(), Some(listen)).await })
    }

    /// Shows a flow's status in `/metrics`.
    pub fn publish(&self, status: FlowStatus) {
        self.statuses.publish(status);
    }

    pub(crate) fn expose(&self, metrics: Arc<dyn klamm_connect::MetricSource>) {
        self.workers.expose_metrics(metrics);
    }

    /// Returns the URL below which `/metrics` and `/health` are served.
    pub fn url(&self) -> Option<&str> {
        self.workers.url()
    }

    /// Returns the flows whose workers are not in their groups on their target clusters.
    pub fn waiting(&self) -> Vec<String> {
        self.workers.waiting()
    }

    /// Stores the offsets of all copied records, and hands the tasks to the other nodes.
    #[inline(never)]
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.workers.stop().await;
        })
    }

    /// Starts the workers. The node gets an HTTP listener if `listen` asks for metrics, or if other nodes send it
    /// requests (KIP-710). `listen` overrides the file's `listeners`.
    async fn with_workers(
        file: &MirrorFile,
        workers: Vec<DedicatedWorker>,
        listen: Option<&str>,
    ) -> Result<Self, Error> {
        let serves_peers = file
            .config
            .get::<Option<bool>>("dedicated.mode.enable.internal.rest")?
            == Some(true);
        let mut settings = file.listener_settings();
        settings
            .extend(listen.map(|address| ("listeners".to_owned(), format!("http://{address}"))));
        settings
            .entry("listeners".to_owned())
            .or_insert_with(|| "http://:8083".to_owned());
        let listener = (serves_peers || listen.is_some()).then_some(DedicatedListener {
            settings,
            serves_peers,
        });

        let workers = DedicatedNode::start(
            workers,
            &Plugins::built_in().with_all(crate::plugins()),
            listener,
        )
        .await?;
        let statuses = Arc::<StatusMetrics>::default();
        workers.expose_metrics(statuses.clone());
        Ok(Self {
            workers,
            statuses,
            observers: Vec::new(),
        })
    }
}

fn worker(
    file: &MirrorFile,
    Flow {
        clusters: [source, target],
        ..
    }: &Flow,
) -> DedicatedWorker {
    let connector = |name: &str| {
        (
            name.to_owned(),
            file.connector_settings(source, target, name),
        )
    };
    DedicatedWorker {
        flow: [source.clone(), target.clone()],
        settings: file.worker_settings(source, target),
        connectors: [SOURCE_CONNECTOR, CHECKPOINT_CONNECTOR, HEARTBEAT_CONNECTOR]
            .map(connector)
            .into(),
    }
}

/// Fails if a flow cannot give the exactly-once guarantee that it requires, or would copy its own
/// copies for ever.
fn check(file: &MirrorFile, flow: &Flow) -> Result<(), Error> {
    let Flow {
        clusters: [source, target],
        config,
        ..
    } = flow;
    let is_required = config
        .get::<Option<String>>("exactly.once.support")?
        .is_some_and(|support| support.eq_ignore_ascii_case("required"));
    if is_required && !(flow.is_exactly_once() && reads_committed(config.settings())) {
        return Err(Error::config(format!(
            "{flow}.exactly.once.support=required needs {target}.exactly.once.source.support=enabled and \
             {source}.consumer.isolation.level=read_committed"
        )));
    }

    let back = file.flow(target, source)?;
    // Only a policy that adds no prefix leaves the empty name empty.
    let keeps_names = |flow: &Flow| flow.is_on("enabled") && flow.remote_topic("").is_empty();
    let is_same = |name: &&str| config.get::<Vec<String>>(name) == back.config.get(name);
    // A transform may rename topics or drop records, so a flow with one is not refused.
    let is_plain = !config.settings().contains_key("transforms");
    if keeps_names(flow)
        && keeps_names(&back)
        && is_plain
        && ["topics", "topics.exclude"].iter().all(is_same)
    {
        return Err(Error::config(format!(
            "{flow} and {back} copy the same topics under the same names, so records would go in a circle; give \
             each flow its own topics, or use DefaultReplicationPolicy"
        )));
    }
    Ok(())
}

async fn observe(mut observer: Observer, statuses: Arc<StatusMetrics>) {
    loop {
        let status = observer.status().await;
        statuses
            .publish(status.unwrap_or_else(|error| FlowStatus::unknown(observer.flow(), &error)));
        sleep(STATUS_INTERVAL).await;
    }
}
