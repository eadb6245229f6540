//! The brokers' periodic work, made frequent enough to meet a run's misfortunes: compaction, pruning, the
//! expiry of ids, and unclean elections.

use super::Workload;
use crate::shape::Shape;
use crate::suite::Suite;

impl Workload {
    /// Whether the coordinators' topics and the changelog are compacted during the run.
    pub(crate) fn is_compacting(&self) -> bool {
        !matches!(
            self.suite,
            Suite::Mirrors | Suite::Remedies | Suite::Outages
        ) && self.dice_of_run("compaction").percent(50)
    }

    /// Whether tombstones and markers expire during the run. A replica that does not flush could lose one again
    /// with its power, since seconds pass here where Linux has a day to write it.
    pub(super) fn expires_tombstones(&self) -> bool {
        self.shape == Shape::One || self.is_lossless
    }

    /// Returns the settings of a node, `name=value`.
    pub(crate) fn upkeep_settings(&self) -> Vec<String> {
        let mut settings = vec![
            "share.coordinator.cold.partition.snapshot.interval.ms=1500",
            "share.coordinator.state.topic.prune.interval.ms=1000",
        ];
        if self.is_compacting() {
            settings.extend([
                "log.roll.ms=700",
                "log.cleaner.backoff.ms=600",
                "log.cleaner.min.cleanable.ratio=0.01",
                "log.cleaner.dedupe.buffer.size=2000000",
                "log.segment.delete.delay.ms=1000",
            ]);
            settings.extend(
                self.expires_tombstones()
                    .then_some("log.cleaner.delete.retention.ms=1500"),
            );
        }
        // An expiry below `delivery.timeout.ms` withdraws the promise of idempotence, unless each transaction has an
        // epoch of its own. Clients that must make progress beside a slow disk need their ids for longer than a write.
        let has_new_transactions = self.suite.is_transactional() && !self.has_old_transactions();
        if has_new_transactions && !self.is_stranded && self.dice_of_run("expiry").percent(40) {
            settings.extend([
                "producer.id.expiration.ms=1000",
                "producer.id.expiration.check.interval.ms=400",
                "transactional.id.expiration.ms=1500",
                "transaction.remove.expired.transaction.cleanup.interval.ms=400",
            ]);
        }
        if self.abandons_a_group() {
            settings.extend(super::abandoned::SETTINGS);
        }
        if self.suite == Suite::Policies {
            settings.extend([
                "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "allow.everyone.if.no.acl.found=true",
                "unclean.leader.election.interval.ms=500",
            ]);
            if !self.is_compacting() {
                settings.extend([
                    "log.cleaner.backoff.ms=1500",
                    "log.cleaner.dedupe.buffer.size=2000000",
                ]);
            }
        }
        settings.into_iter().map(str::to_owned).collect()
    }
}
