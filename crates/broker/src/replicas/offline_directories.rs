//! Log directories that fail or are cordoned, and what becomes of their replicas (KIP-112, KIP-858,
//! KIP-1066).
//!
//! A directory whose disk fails goes offline with all its replicas: they lead and follow no more, requests
//! for them get `KAFKA_STORAGE_ERROR`, and the next heartbeat tells the controller, which moves their
//! leaders. The broker goes on with the directories that are left, but not when none is, nor when no
//! controller hears of the failure. A cordoned directory works, but gets no new replicas.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use klamm_protocol::Uuid;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant};

use crate::environment::TaskThread;
use crate::replicas::partition::HostedTopics;
use crate::replicas::{Dependents, Replicas, apply_metadata};

/// The entry of `cordoned.log.dirs` that stands for all directories.
const ALL: &str = "*";

/// Tracks the actions already taken for offline directories.
#[derive(Default)]
pub(crate) struct OfflineDirectories {
    /// Notified when another one went offline.
    failed: Notify,
    reports: Mutex<Reports>,
}

#[derive(Default)]
struct Reports {
    /// The failed directories that the controller knows of.
    reported: BTreeSet<Uuid>,
    /// Since when there has been a failure that it does not know of.
    unreported_since: Option<Instant>,
}

impl OfflineDirectories {
    /// The controller has answered a heartbeat that named these.
    pub(crate) fn reported(&self, directories: &[Uuid]) {
        if !directories.is_empty() {
            self.reports.lock().reported.extend(directories);
        }
    }

    /// How long the controller has not heard of a failure.
    fn unreported(&self, offline: &[Uuid], now: Instant) -> Duration {
        let Reports {
            reported,
            unreported_since,
        } = &mut *self.reports.lock();
        if offline.iter().all(|directory| reported.contains(directory)) {
            *unreported_since = None;
            return Duration::ZERO;
        }
        now - *unreported_since.get_or_insert(now)
    }
}

/// Takes the replicas of every directory that goes offline from now on out of service.
pub(crate) fn watch(replicas: &Arc<Replicas>, dependents: Arc<dyn Dependents>) {
    let told = Arc::downgrade(replicas);
    replicas.log_dirs().directories().tell_failures(move || {
        if let Some(replicas) = told.upgrade() {
            replicas.offline_directories.failed.notify_one();
        }
    });

    let replicas = replicas.clone();
    replicas
        .clone()
        .node()
        .environment()
        .spawn(TaskThread::Control, move || async move {
            loop {
                replicas.offline_directories.failed.notified().await;
                let mut hosted = HostedTopics::clone(&replicas.hosted());
                leave_replicas(&replicas, &*dependents, &mut hosted);
                replicas.hosted.store(Arc::new(hosted));
                replicas.node().heartbeat_soon();
            }
        });
}

/// Gives up the replicas in offline directories. Call it on the control thread, just before the
/// hosted partitions are replaced, so that a failure in the meantime is not undone.
pub(crate) fn leave_replicas(
    replicas: &Replicas,
    dependents: &dyn Dependents,
    hosted: &mut HostedTopics,
) {
    let dirs = replicas.log_dirs();
    if dirs
        .directories()
        .iter()
        .all(|directory| directory.is_online())
    {
        return;
    }

    let lost: Vec<_> = hosted
        .partitions()
        .filter(|partition| dirs.directories().is_offline(&partition.log().dir()))
        .cloned()
        .collect();
    for partition in &lost {
        hosted.remove_partition(partition.topic_id(), partition.index());
        apply_metadata::give_up(replicas, partition);
        // A coordinator that runs on this partition unloads it.
        dependents.lost(partition.topic(), partition.index());
    }

    if !lost.is_empty() {
        tracing::error!(
            "{} replicas are unavailable, because their log directories are offline",
            lost.len()
        );
    }
}

/// The directories that are offline, as far as their ids are known.
pub(crate) fn offline(replicas: &Replicas) -> Vec<Uuid> {
    let offline = replicas
        .log_dirs()
        .directories()
        .iter()
        .filter(|directory| !directory.is_online());
    offline.filter_map(|directory| directory.id()).collect()
}

/// Returns all directories whose ids are known. Offline ones are included, because the controller
/// heeds a heartbeat's report of a failure only for a registered directory.
pub(crate) fn known(replicas: &Replicas) -> Vec<Uuid> {
    replicas
        .log_dirs()
        .directories()
        .iter()
        .filter_map(|directory| directory.id())
        .collect()
}

/// Returns the directories that get no new replicas. `None` if metadata.version does not support
/// cordoning.
pub(crate) fn cordoned(replicas: &Replicas) -> Option<Vec<Uuid>> {
    let dirs = replicas.log_dirs();
    let cordoned = dirs
        .directories()
        .iter()
        .filter(|directory| dirs.placement().is_cordoned(directory));
    let is_supported = replicas
        .node()
        .image()
        .metadata_version()
        .supports_cordoned_log_dirs();
    is_supported.then(|| cordoned.filter_map(|directory| directory.id()).collect())
}

/// Cordons the directories that the settings name, and no others; the controller is told.
pub(crate) fn cordon(replicas: &Replicas) {
    let config = replicas.node().config();
    let all = || {
        replicas
            .log_dirs()
            .directories()
            .iter()
            .map(|directory| directory.path().to_owned())
    };
    let paths = if config.cordoned_log_dirs.iter().any(|path| path == ALL) {
        all().collect()
    } else {
        config.cordoned_log_dirs.iter().map(PathBuf::from).collect()
    };

    if replicas.log_dirs().placement().set_cordoned(paths) {
        replicas.node().heartbeat_soon();
    }
}

/// Returns why the broker cannot go on with the remaining directories, or `None` if it can.
pub(crate) fn reason_to_stop(replicas: &Replicas) -> Option<String> {
    let directories = replicas.log_dirs().directories();
    if let Some(errors) = directories
        .iter()
        .map(|directory| directory.error())
        .collect::<Option<Vec<_>>>()
    {
        return Some(format!(
            "all log directories are offline: {}",
            errors.first()?
        ));
    }

    let limit =
        Duration::from_millis(replicas.node().config().log_dir_failure_timeout_ms.max(0) as u64);
    let waiting = replicas
        .offline_directories
        .unreported(&offline(replicas), Instant::now());
    (replicas.node().roles().broker && waiting >= limit).then(|| {
        format!(
            "could not report an offline log directory to a controller for {} ms",
            waiting.as_millis()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_counts_as_unreported_until_a_heartbeat_with_it_is_answered() {
        let directories = OfflineDirectories::default();
        let begin = Instant::now();
        let after = |ms| begin + Duration::from_millis(ms);
        let (one, other) = (Uuid::from_u128(1), Uuid::from_u128(2));
        assert_eq!(directories.unreported(&[], after(0)), Duration::ZERO);
        assert_eq!(directories.unreported(&[one], after(10)), Duration::ZERO);
        assert_eq!(
            directories.unreported(&[one], after(30)),
            Duration::from_millis(20)
        );
        directories.reported(&[one]);
        assert_eq!(directories.unreported(&[one], after(40)), Duration::ZERO);
        assert_eq!(
            directories.unreported(&[one, other], after(50)),
            Duration::ZERO
        );
        directories.reported(&[one]);
        assert_eq!(
            directories.unreported(&[one, other], after(60)),
            Duration::from_millis(10)
        );
    }
}
