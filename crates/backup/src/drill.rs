//! A drill: a restore into a temporary node, whose records are then compared with the backup.

use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use klamm_client::Admin;

use crate::restore::{Comparison, Plan, Restore, RestoreOptions};
use crate::{Error, Moment, Selection, Store, Work};

/// The node has one replica, no tier and no registry, and must not remove a record before it is compared.
const TOPIC_SETTINGS: [(&str, &str); 8] = [
    ("klamm.replication.relay", "false"),
    ("min.insync.replicas", "1"),
    ("remote.storage.enable", "false"),
    ("confluent.key.schema.validation", "false"),
    ("confluent.value.schema.validation", "false"),
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];

/// A drill that is planned. Its node gets topics and groups' offsets, and no users, ACLs or quotas.
pub struct Drill {
    restore: Restore,
    began: Instant,
}

/// What a drill has found.
#[derive(Debug)]
#[non_exhaustive]
pub struct DrillOutcome {
    /// The bytes that were restored.
    pub bytes: u64,
    /// How long planning and restoring took, without the comparison.
    pub duration: Duration,
    /// The comparison of the node's records and offsets with those of the backup.
    pub comparison: Comparison,
}

/// The reason why a drill did not finish.
#[derive(Debug, thiserror::Error)]
pub enum DrillError {
    /// The location holds tiered storage.
    #[error("this location holds tiered storage, but a restore drill needs a backup")]
    Tier,
    /// A restore would be refused for these reasons.
    #[error("a restore would be refused: {}", .0.join("; "))]
    Obstacles(Vec<String>),
    /// The node's volume is too small for the topics. The number is their size in bytes.
    #[error(
        "the topics need {0} bytes, but the restore drill's temporary volume does not have that much space to spare"
    )]
    NoRoom(u64),
    /// The restore failed.
    #[error(transparent)]
    Restore(Error),
    /// The restored records could not be compared.
    #[error(transparent)]
    Comparison(Error),
}

impl Drill {
    /// Plans a restore into the empty node of `admin`.
    pub fn prepare(
        admin: Admin,
        store: Store,
        selection: Selection,
        moment: Moment,
    ) -> Work<'static, Self> {
        let settings = TOPIC_SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let options = RestoreOptions {
            selection,
            moment,
            settings: settings.into(),
            replication_factor: Some(1),
            is_only_topics: true,
            // Nobody consumes from the node of a drill.
            allows_duplicates: true,
            ..RestoreOptions::default()
        };

        Box::pin(async move {
            let began = Instant::now();
            let restore = Restore::prepare(admin, store, &options).await?;
            Ok(Self { restore, began })
        })
    }

    /// Returns what is restored.
    pub fn plan(&self) -> &Plan {
        self.restore.plan()
    }

    /// Restores and compares. `free_bytes` is the room on the node's volume, and `progress` is that of
    /// [`Restore::execute`].
    pub fn run<'a>(
        &'a self,
        free_bytes: u64,
        progress: &'a dyn Fn(u64),
    ) -> LocalBoxFuture<'a, Result<DrillOutcome, DrillError>> {
        Box::pin(async move {
            check(self.plan(), free_bytes)?;

            let restored = self
                .restore
                .execute(progress)
                .await
                .map_err(DrillError::Restore)?;
            let duration = self.began.elapsed();

            let comparison = self
                .restore
                .compare()
                .await
                .map_err(DrillError::Comparison)?;
            Ok(DrillOutcome {
                bytes: restored.bytes,
                duration,
                comparison,
            })
        })
    }
}

fn check(plan: &Plan, free_bytes: u64) -> Result<(), DrillError> {
    if plan.point.is_none() {
        return Err(DrillError::Tier);
    }
    if !plan.obstacles.is_empty() {
        return Err(DrillError::Obstacles(plan.obstacles.clone()));
    }

    // A tenth stays free for the other users of that volume.
    let needed = plan.topics.iter().map(|topic| topic.bytes).sum();
    if needed > free_bytes - free_bytes / 10 {
        return Err(DrillError::NoRoom(needed));
    }
    Ok(())
}
