//! A node in a pod of Strimzi's operator, in place of the scripts and the Java agent of Strimzi's image.
//!
//! The operator mounts the node's settings, the cluster's id and the metadata version. The settings name keys and
//! certificates in Kubernetes' secrets (`kubernetes`). Probes and the operator ask for the node's state (`agent`).
//!
//! At each reconciliation the operator compares DescribeConfigs with the file that it wrote, and restarts a node
//! that differs in one of Kafka's settings. So nothing here sets or removes one of those.

mod agent;
mod kubernetes;
mod plugins;
mod storage;

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use klamm_broker::{LogLevel, Server};
use klamm_config::Values;
use klamm_config::load::{Options, load_with};
use klamm_text::properties;

use self::agent::Agent;
use self::kubernetes::Kubernetes;
use crate::error::{Context, Error};
use crate::process;

/// The folder where the operator mounts the node's ConfigMap.
const MOUNTED: &str = "/opt/kafka/custom-config";
const SETTINGS_FILE: &str = "server.config";

/// Runs the node of this pod as [`process::run`] does.
pub fn run(
    log_level: Arc<LogLevel>,
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
    ready: Box<dyn FnOnce(&Server) + Send>,
) -> Result<(), Error> {
    let written = written_settings()?;
    // Java plugins are refused, warned of, or replaced by these settings of Klamm's own.
    let set = plugins::replace(&written, &|name| std::env::var(name).ok())?;
    // The liveness probe has to pass while the API server or the disks are slow.
    let agent = Agent::answer_probes()?;

    let file = Path::new(MOUNTED).join(SETTINGS_FILE);
    let options = Options {
        file: Some(file),
        set,
        ..Options::default()
    };
    let mut kubernetes = Kubernetes::new(&written);
    let loaded = load_with(&options, &mut |class, variable| {
        kubernetes.look_up(class, variable)
    })?;
    // This logs the warnings. With a Kerberos keytab, the process first executes itself again.
    let loaded = process::adopt_settings(loaded, &options)?;
    // The operator's port needs the certificates in the settings, so it opens only now.
    agent.answer_operator(&loaded)?;
    // New volumes are formatted, and the metadata log moves if its volume has changed.
    storage::prepare(
        &loaded.node,
        mounted("cluster.id")?.trim(),
        mounted("metadata.version")?.trim(),
    )?;

    let progress = agent.progress();
    let stopping = agent.clone();
    let stop = Box::pin(async move {
        stop.await;
        stopping.note_stopping();
    });
    let ready = Box::new(move |server: &Server| {
        agent.note_running();
        ready(server);
    });
    process::run_with_progress(loaded, log_level, stop, ready, progress)
}

/// Returns the settings as the operator wrote them, with their variables.
fn written_settings() -> Result<Values, Error> {
    let found = properties::parse(mounted(SETTINGS_FILE)?.as_bytes());
    let found = found.context(|| format!("{MOUNTED}/{SETTINGS_FILE}"))?;
    Ok(found
        .into_iter()
        .map(|property| (property.key, property.value))
        .collect())
}

fn mounted(name: &str) -> Result<String, Error> {
    let path = Path::new(MOUNTED).join(name);
    std::fs::read_to_string(&path).context(|| {
        format!(
            "cannot read {}, which Strimzi's operator mounts into its pods",
            path.display()
        )
    })
}
