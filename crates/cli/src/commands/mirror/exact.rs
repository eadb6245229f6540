//! `klamm mirror --exact`: runs the exact mirrors of a file.
//!
//! An exact mirror keeps the source's topic names, offsets and batches. Each flow also has a way back, which the file
//! does not enable. That copies only the topics that `klamm mirror promote --reverse` has reversed.

use std::sync::Arc;

use klamm_exact::{Environment, Mirror};
use klamm_mirror::Node;
use tokio::task::{JoinSet, LocalSet};

use super::FileOptions;
use crate::signals;
use crate::terminal::failure::{Context, Failure, note};

impl FileOptions {
    /// Returns the exact mirrors into the chosen clusters, with the ways back of enabled flows.
    pub(super) fn exact_mirrors(&self) -> Result<Vec<Arc<Mirror>>, Failure> {
        let mut mirrors = Mirror::of_file(&self.read()?, &Environment::default())
            .context(|| self.config.display().to_string())?;
        mirrors.retain(|mirror| {
            self.clusters.is_empty() || self.clusters.contains(&mirror.flow().target)
        });
        if mirrors.is_empty() {
            // Its error names the missing line.
            self.flows()?;
        }
        Ok(mirrors)
    }
}

/// Mirrors until the process is asked to stop.
pub(super) async fn serve(file: &FileOptions, listen: Option<&str>) -> Result<(), Failure> {
    let mirrors = file.exact_mirrors()?;
    let read = file.read()?;
    let node = match listen {
        Some(address) => Some(Arc::new(Node::metrics_only(&read, address).await?)),
        None => None,
    };

    let names = mirrors.iter().map(|mirror| {
        format!(
            "{}{}",
            mirror.flow(),
            if mirror.is_enabled() {
                ""
            } else {
                " for reversed topics"
            }
        )
    });
    let metrics = node
        .as_ref()
        .and_then(|node| node.url())
        .map(|url| format!("; metrics at {url}/metrics"));
    note(&format!(
        "the exact mirror runs: {}{}",
        names.collect::<Vec<_>>().join(", "),
        metrics.unwrap_or_default()
    ));

    // The futures are not `Send`. None of them returns, so a task ends only by a panic.
    let local = LocalSet::new();
    let mut tasks = JoinSet::new();
    for mirror in mirrors {
        if let Some(node) = node.clone() {
            // This task keeps the mirror's status in `/metrics` current.
            tasks.spawn_local_on(node.publish_exact(&read, mirror.clone())?, &local);
        }
        tasks.spawn_local_on(async move { mirror.run().await }, &local);
    }

    tokio::select! {
        biased;
        _ = signals::server_asked_to_stop() => Ok(()),
        _ = local.run_until(tasks.join_next()) => Err(Failure::new("a task of the mirror panicked; start it again to resume")),
    }
}
