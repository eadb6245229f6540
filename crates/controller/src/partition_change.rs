//! Computes one change of one partition. It completes a reassignment if possible, updates the
//! eligible leader replicas (ELR), and elects a leader if one is needed. The result is a single
//! PartitionChangeRecord, or none if nothing changes.

use std::collections::BTreeSet;

use klamm_metadata::isr_history::IsrHistory;
use klamm_metadata::partition::{
    LeaderRecoveryState, NO_LEADER, NO_LEADER_CHANGE, NO_RECOVERY_STATE_CHANGE, Partition,
    effective_min_isr,
};
use klamm_metadata::{MetadataVersion, TopicIdPartition};
use klamm_protocol::Uuid;
use klamm_protocol::messages::PartitionChangeRecord;

use crate::dropped_replicas;
use crate::log_comparison::Comparison;

/// The replicas that an election may choose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Election {
    /// The first replica, if it is in sync; otherwise as `Online`.
    Preferred,
    /// The present leader, or the first in-sync replica; eligible leader replicas where none is in sync.
    #[default]
    Online,
    /// As `Online`, and any live replica where there is no other: committed records may be lost.
    Unclean,
}

/// The cluster state that a partition change depends on.
pub(crate) struct ChangeRules<'a> {
    /// Decides which version of the record's fields there are.
    pub(crate) version: MetadataVersion,
    /// Whether eligible leader replicas are kept (KIP-966).
    pub(crate) elr_enabled: bool,
    /// The topic's `min.insync.replicas`.
    pub(crate) min_insync_replicas: i32,
    /// Whether a broker may lead this partition now.
    pub(crate) is_acceptable_leader: &'a dyn Fn(i32) -> bool,
    /// The directory of a replica that is new to a broker.
    pub(crate) default_directory: &'a dyn Fn(i32) -> Uuid,
    /// The replicas' reports about their logs.
    pub(crate) logs: &'a dyn Logs,
}

/// The replicas' reports of their logs. A replica without one counts as whole.
pub(crate) trait Logs {
    /// Whether the replica's log ends before records that it has had as committed ones.
    fn is_short(&self, id: TopicIdPartition, partition: &Partition, broker_id: i32) -> bool;

    /// Whether the replica's log lacks records in its middle, which it is fetching from the others.
    fn is_damaged(&self, id: TopicIdPartition, broker_id: i32) -> bool;

    /// Compares the logs. `None` if there is only one, or the last leader does not report its own.
    fn compare(
        &self,
        id: TopicIdPartition,
        partition: &Partition,
        may_lead: &dyn Fn(i32) -> bool,
    ) -> Option<Comparison>;
}

/// A partition, and what it should become.
pub(crate) struct PartitionChange<'a> {
    rules: &'a ChangeRules<'a>,
    partition: &'a Partition,
    /// Kind of election, if one is needed.
    pub(crate) election: Election,
    /// In-sync replicas wanted.
    pub(crate) isr: Vec<i32>,
    /// Replicas wanted.
    pub(crate) replicas: Vec<i32>,
    /// Replicas to be removed once the reassignment completes.
    pub(crate) removing: Vec<i32>,
    /// Replicas that the reassignment adds.
    pub(crate) adding: Vec<i32>,
    /// Recovery state wanted.
    pub(crate) recovery: LeaderRecoveryState,
    /// A broker that has crashed. Its log may have lost its end, so it may not stay in the ELR.
    pub(crate) unclean_shutdown: Option<i32>,
    /// A broker whose replica is gone with its directory. It may neither stay in the ELR nor count
    /// as the last known leader.
    pub(crate) lost_copy: Option<i32>,
    /// A replica's new directory.
    pub(crate) directory: Option<(i32, Uuid)>,
    /// The end offset that the leader reports for the dropped replicas that have none yet.
    pub(crate) dropped_end_offset: Option<i64>,
    /// Replicas outside the ISR that have all committed records. With the feature enabled, it is
    /// empty while the ISR has `min_isr` members.
    elr: Vec<i32>,
}

/// A new leader that is not known to have all committed records.
#[derive(Clone, Copy)]
struct UncleanLeader {
    leader: i32,
    /// The end of its log, if it has reported that.
    end_offset: Option<i64>,
    /// The end of the committed records that any holder knows it has lost.
    committed_offset: i64,
    /// An unclean election has given up replicas that may have more.
    is_forced: bool,
}

impl<'a> PartitionChange<'a> {
    /// A change that so far changes nothing.
    pub(crate) fn of(partition: &'a Partition, rules: &'a ChangeRules<'a>) -> Self {
        Self {
            rules,
            partition,
            election: Election::default(),
            isr: partition.isr.to_vec(),
            replicas: partition.replicas.to_vec(),
            removing: partition.removing_replicas.to_vec(),
            adding: partition.adding_replicas.to_vec(),
            recovery: partition.leader_recovery_state,
            unclean_shutdown: None,
            lost_copy: None,
            directory: None,
            dropped_end_offset: None,
            elr: partition.elr.to_vec(),
        }
    }

    /// Returns the record that makes the change; `None` if nothing changes.
    pub(crate) fn record(mut self, id: TopicIdPartition) -> Option<PartitionChangeRecord> {
        let unchanged = unchanged(id, self.partition);
        let mut record = unchanged.clone();

        // Each step reads the result of the one before: the reassignment sets the replicas and the
        // ISR, those give the ELR, and the election chooses from both.
        self.complete_reassignment();
        self.remember_eligible_leaders();
        let guess = self.elect(id, &mut record);

        // Naming the same leader raises the leader epoch, which fences the fetches of a removed
        // replica.
        if record.leader == NO_LEADER_CHANGE
            && lacks_some_of(&self.replicas, &self.partition.replicas)
        {
            record.leader = self.partition.leader;
        }

        // This comes before `record_isr`, because it recognises an unclean election by the ISR that
        // `elect` has set.
        self.record_elr(&mut record);
        self.record_isr(&mut record);
        self.record_last_known_leader(&mut record);
        self.record_assignment(&mut record);
        if self.recovery != self.partition.leader_recovery_state {
            record.leader_recovery_state = self.recovery.code();
        }

        // A history that merely catches up with the ISR can wait for the next change.
        let has_news = record != unchanged
            || self.dropped_end_offset.is_some()
            || self.unclean_shutdown.is_some();
        if has_news {
            self.history(&record, guess).write_to_change(&mut record);
        }

        (record != unchanged).then_some(record)
    }

    /// Completes a reassignment once all new replicas are in sync. If it removes more replicas than
    /// it adds, all remaining ones must be in sync.
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }

        let without_removing = |ids: &[i32]| -> Vec<i32> {
            ids.iter()
                .copied()
                .filter(|id| !self.removing.contains(id))
                .collect()
        };
        let isr = without_removing(&self.isr);
        let replicas = without_removing(&self.replicas);

        if !self.removing.is_empty() && (isr.is_empty() || replicas.is_empty()) {
            return;
        }
        let shrinks = self.adding.len() < self.removing.len();
        if lacks_some_of(&isr, &self.adding) || shrinks && lacks_some_of(&isr, &replicas) {
            return;
        }

        self.isr = isr;
        self.replicas = replicas;
        self.removing.clear();
        self.adding.clear();
    }

    /// Returns the effective minimum ISR after the change. A reassignment that completes or is
    /// cancelled can lower it, and the leader then commits with fewer replicas at once.
    fn min_isr(&self) -> usize {
        effective_min_isr(self.rules.min_insync_replicas, self.replicas.len())
    }

    /// Updates the ELR. The high watermark stands still while the ISR is below `min_isr`, so a
    /// replica that leaves it then has every committed record. A broker that is no longer a replica
    /// is not eligible, because its log is deleted.
    fn remember_eligible_leaders(&mut self) {
        if !self.rules.elr_enabled {
            return;
        }
        if self.isr.len() >= self.min_isr() {
            self.elr.clear();
            return;
        }

        let candidates: BTreeSet<i32> = self
            .elr
            .iter()
            .chain(self.partition.isr.iter())
            .copied()
            .collect();
        let is_unsafe = |id: i32| self.has_crashed(id) || self.lost_copy == Some(id);
        let is_eligible =
            |id: &i32| self.replicas.contains(id) && !self.isr.contains(id) && !is_unsafe(*id);
        self.elr = candidates.into_iter().filter(is_eligible).collect();
    }

    /// Whether a member of the ISR or the ELR may have lost the end of its log.
    fn has_crashed(&self, id: i32) -> bool {
        self.unclean_shutdown == Some(id)
            || self.partition.history.is_isr_unverified && self.partition.isr.contains(&id)
    }

    /// Elects a leader if one is needed. Returns it if it is only the best guess.
    fn elect(
        &mut self,
        id: TopicIdPartition,
        record: &mut PartitionChangeRecord,
    ) -> Option<UncleanLeader> {
        let complete = self.complete_replica(id);
        let guess = complete.is_none().then(|| self.best_guess(id)).flatten();
        let leader = complete
            .or(guess.map(|guess| guess.leader))
            .unwrap_or(NO_LEADER);
        if leader == self.partition.leader {
            return None;
        }

        if self.elr.contains(&leader) {
            self.isr = vec![leader];
            // If `min_isr` is 1, the new leader commits alone, and the others are no longer
            // eligible.
            self.remember_eligible_leaders();
        }

        record.leader = leader;
        // As in Kafka, the election of the ISR's last member never counts as unclean.
        if guess.is_some() && *self.partition.isr != [leader] {
            // Only the new leader's log counts from here on: whatever the others hold beyond it is lost.
            record.isr = Some(vec![leader]);
            if self.partition.leader_recovery_state != LeaderRecoveryState::Recovering {
                record.leader_recovery_state = LeaderRecoveryState::Recovering.code();
            }
        }
        guess
    }

    /// Whether a member of the ISR or the ELR still counts as having all committed records.
    fn is_complete(&self, id: TopicIdPartition, broker_id: i32) -> bool {
        !self.has_crashed(broker_id) && !self.rules.logs.is_short(id, self.partition, broker_id)
    }

    /// Returns a live replica that has all committed records.
    fn complete_replica(&self, id: TopicIdPartition) -> Option<i32> {
        let logs = self.rules.logs;
        let current = self.partition.leader;
        let preferred = if self.election == Election::Preferred {
            self.replicas.first()
        } else {
            None
        };
        let in_order = preferred
            .into_iter()
            .chain([&current])
            .chain(&self.replicas);
        // A move may leave one replica, which has caught up since its broker's last report. No later report would
        // elect it, because the logs of an only replica are not compared.
        let is_alone = self.replicas.len() == 1;
        let mut candidates = in_order.copied().filter(|broker| {
            self.may_lead(*broker)
                && (*broker == current || is_alone || self.is_complete(id, *broker))
        });

        // A damaged log leads only if all are damaged. A present leader is replaced by a planned election.
        let is_whole = |broker: &i32| *broker == current || !logs.is_damaged(id, *broker);
        candidates
            .clone()
            .find(is_whole)
            .or_else(|| candidates.next())
    }

    /// Returns a replica that may lack committed records, if none is better or the election may lose records.
    fn best_guess(&self, id: TopicIdPartition) -> Option<UncleanLeader> {
        let logs = self.rules.logs;
        let may_lead = self.rules.is_acceptable_leader;
        // Without the ELR, the last member stays in the ISR.
        let is_last_kept = !self.rules.elr_enabled && self.isr.is_empty();
        let isr = if is_last_kept {
            &self.partition.isr[..]
        } else {
            &self.isr[..]
        };
        let is_none_complete = isr
            .iter()
            .chain(&self.elr)
            .all(|broker| !self.is_complete(id, *broker));

        // A complete replica that cannot lead now is waited for, unless the election may lose records.
        let is_unclean = self.election == Election::Unclean;
        if !is_none_complete && !is_unclean {
            return None;
        }

        let unreported = |leader, is_forced| UncleanLeader {
            leader,
            end_offset: None,
            committed_offset: 0,
            is_forced,
        };
        let best = match logs.compare(id, self.partition, may_lead) {
            Some(comparison) => {
                // A broker that is just coming back from a crash has yet to report its log.
                let is_decided = is_none_complete
                    && comparison.awaited.is_empty()
                    && self.unclean_shutdown.is_none();
                // The comparison covers the old replicas, of which this change may remove some.
                let leader = comparison.leader.filter(|id| self.replicas.contains(id));
                leader.map(|leader| UncleanLeader {
                    leader,
                    end_offset: comparison.end_offset,
                    committed_offset: comparison.committed_offset,
                    is_forced: !is_decided,
                })
            }
            None => {
                // The logs cannot be compared, so Kafka's rule applies: the last leader leads again.
                let member = isr.iter().copied().find(|broker| self.may_lead(*broker));
                let leader = member.or_else(|| self.last_known_leader());
                leader.map(|leader| unreported(leader, /* is_forced */ false))
            }
        };

        let any_replica = || {
            let leader = self.replicas.iter().copied().find(|id| may_lead(*id))?;
            Some(unreported(leader, /* is_forced */ true))
        };
        best.or_else(any_replica)
            .filter(|guess| is_unclean || !guess.is_forced)
    }

    fn may_lead(&self, id: i32) -> bool {
        let holds_all = self.isr.contains(&id) || self.isr.is_empty() && self.elr.contains(&id);
        holds_all && (self.rules.is_acceptable_leader)(id)
    }

    /// Returns the last leader, which is the best guess if ISR and ELR are both empty (KIP-966).
    fn last_known_leader(&self) -> Option<i32> {
        if !self.rules.elr_enabled || !self.elr.is_empty() || !self.isr.is_empty() {
            return None;
        }
        match *self.known_last() {
            [only] if (self.rules.is_acceptable_leader)(only) => Some(only),
            _ => None,
        }
    }

    fn known_last(&self) -> Vec<i32> {
        self.partition
            .last_known_elr
            .iter()
            .copied()
            .filter(|id| self.may_have_led(*id))
            .collect()
    }

    /// Whether the broker still has the copy with which it may have led.
    fn may_have_led(&self, id: i32) -> bool {
        self.replicas.contains(&id) && self.lost_copy != Some(id)
    }

    fn record_elr(&mut self, record: &mut PartitionChangeRecord) {
        let unclean = record.isr.is_some();
        if unclean || !self.rules.elr_enabled {
            self.elr.clear();
        }
        if self.elr != *self.partition.elr {
            record.eligible_leader_replicas = Some(self.elr.clone());
        }
    }

    fn record_isr(&self, record: &mut PartitionChangeRecord) {
        // Without the ELR, the last member stays in the ISR. Nothing else would record which
        // replica has all records.
        let may_be_empty = self.rules.elr_enabled;
        let differs = self.isr != *self.partition.isr;
        if record.isr.is_none() && differs && (may_be_empty || !self.isr.is_empty()) {
            record.isr = Some(self.isr.clone());
        }

        let shrinks = record
            .isr
            .as_ref()
            .is_some_and(|isr| lacks_some_of(isr, &self.partition.isr));
        let bump = self.rules.version.bumps_leader_epoch_on_isr_shrink();
        if shrinks && bump && record.leader == NO_LEADER_CHANGE {
            record.leader = self.partition.leader;
        }
    }

    fn record_last_known_leader(&self, record: &mut PartitionChangeRecord) {
        if !self.rules.elr_enabled {
            return;
        }

        let known = self.known_last();
        let last_led = Some(self.partition.leader).filter(|id| self.may_have_led(*id));
        let last_known = match record.leader {
            NO_LEADER if known.is_empty() => last_led.into_iter().collect(),
            leader if leader >= 0 => Vec::new(),
            _ => known,
        };
        if last_known != *self.partition.last_known_elr {
            record.last_known_elr = Some(last_known);
        }
    }

    /// Returns the history that belongs to the otherwise finished record.
    fn history(&self, record: &PartitionChangeRecord, guess: Option<UncleanLeader>) -> IsrHistory {
        let isr = record.isr.as_deref().unwrap_or(&self.partition.isr);
        let has_leader = match record.leader {
            NO_LEADER_CHANGE => self.partition.has_leader(),
            leader => leader != NO_LEADER,
        };

        let can_commit = has_leader && isr.len() >= self.min_isr();
        let drops_others = can_commit || guess.is_some_and(|guess| guess.is_forced);
        let mut dropped = dropped_replicas::after_change(
            self.partition,
            self.rules.min_insync_replicas,
            &self.replicas,
            isr,
            drops_others,
        );
        for replica in &mut dropped {
            replica.end_offset = match guess {
                // Records beyond the new leader's log are given up, so no later election may wait
                // for them.
                Some(guess) => replica.end_offset.min(guess.end_offset),
                None => replica.end_offset.or(self.dropped_end_offset),
            };
        }

        // An only replica has nothing to be compared with.
        let has_crashed = matches!(isr, [last] if self.has_crashed(*last));
        IsrHistory {
            dropped,
            is_isr_unverified: has_crashed && !has_leader && self.replicas.len() > 1,
            lost_end_offset: self.lost_end_offset(guess),
        }
    }

    /// Returns the end of the committed records that the leader lacks, until it reports that it has
    /// recovered. An unclean election gives them up without a report, as in Kafka.
    fn lost_end_offset(&self, guess: Option<UncleanLeader>) -> i64 {
        let earlier = match self.recovery {
            LeaderRecoveryState::Recovering => self.partition.history.lost_end_offset,
            LeaderRecoveryState::Recovered => 0,
        };
        let Some(guess) = guess else {
            return earlier;
        };

        let committed_offset = guess.committed_offset.max(earlier);
        let is_short = guess.end_offset.is_some_and(|end| end < committed_offset);
        if is_short && !guess.is_forced {
            committed_offset
        } else {
            0
        }
    }

    fn record_assignment(&self, record: &mut PartitionChangeRecord) {
        let directories: Vec<_> = self
            .replicas
            .iter()
            .map(|&id| self.directory_of(id))
            .collect();
        let has_directories = self.rules.version.supports_directory_assignment();
        if has_directories && directories != *self.partition.directories {
            record.directories = Some(directories);
        }

        let changed = |new: &[i32], old: &[i32]| (new != old).then(|| new.to_vec());
        record.replicas = changed(&self.replicas, &self.partition.replicas);
        record.removing_replicas = changed(&self.removing, &self.partition.removing_replicas);
        record.adding_replicas = changed(&self.adding, &self.partition.adding_replicas);
    }

    fn directory_of(&self, id: i32) -> Uuid {
        match self.directory {
            Some((broker_id, directory)) if broker_id == id => directory,
            _ => self
                .partition
                .directory(id)
                .unwrap_or_else(|| (self.rules.default_directory)(id)),
        }
    }
}

/// The record that changes nothing but the partition's epoch.
pub(crate) fn unchanged(id: TopicIdPartition, partition: &Partition) -> PartitionChangeRecord {
    let mut record = PartitionChangeRecord {
        topic_id: id.topic_id,
        partition_id: id.partition,
        leader: NO_LEADER_CHANGE,
        leader_recovery_state: NO_RECOVERY_STATE_CHANGE,
        ..PartitionChangeRecord::default()
    };
    partition.history.write_to_change(&mut record);
    record
}

/// Whether some of `wanted` is not among `ids`.
fn lacks_some_of(ids: &[i32], wanted: &[i32]) -> bool {
    wanted.iter().any(|id| !ids.contains(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: TopicIdPartition = TopicIdPartition {
        topic_id: Uuid([1; 16]),
        partition: 0,
    };

    /// The logs of Apache Kafka's brokers.
    struct UnreportedLogs;

    impl Logs for UnreportedLogs {
        fn is_short(&self, _: TopicIdPartition, _: &Partition, _: i32) -> bool {
            false
        }

        fn is_damaged(&self, _: TopicIdPartition, _: i32) -> bool {
            false
        }

        fn compare(
            &self,
            _: TopicIdPartition,
            _: &Partition,
            _: &dyn Fn(i32) -> bool,
        ) -> Option<Comparison> {
            None
        }
    }

    fn partition(replicas: &[i32], isr: &[i32], leader: i32) -> Partition {
        Partition {
            replicas: replicas.into(),
            directories: vec![Uuid([9; 16]); replicas.len()].into(),
            isr: isr.into(),
            leader,
            leader_epoch: 5,
            partition_epoch: 9,
            ..Partition::default()
        }
    }

    /// A partition after a change: leader, ISR, ELR, last known ELR and leader epoch. The record is
    /// merged as in a replay.
    type Outcome = Option<(i32, Vec<i32>, Vec<i32>, Vec<i32>, i32)>;

    fn change(
        partition: &Partition,
        live: &[i32],
        min_isr: i32,
        edit: impl FnOnce(&mut PartitionChange<'_>),
    ) -> Outcome {
        let is_acceptable_leader = |id| live.contains(&id);
        let rules = ChangeRules {
            version: MetadataVersion::LATEST,
            elr_enabled: min_isr > 0,
            min_insync_replicas: min_isr,
            is_acceptable_leader: &is_acceptable_leader,
            default_directory: &|_| Uuid([9; 16]),
            logs: &UnreportedLogs,
        };
        let mut change = PartitionChange::of(partition, &rules);
        edit(&mut change);
        let after = partition.merge(&change.record(ID)?).unwrap();
        after.check_invariants();
        let Partition {
            leader,
            isr,
            elr,
            last_known_elr,
            leader_epoch,
            ..
        } = after;
        Some((
            leader,
            isr.into(),
            elr.into(),
            last_known_elr.into(),
            leader_epoch,
        ))
    }

    #[test]
    fn nothing_to_do_is_no_record() {
        let healthy = partition(&[1, 2, 3], &[1, 2, 3], 2);
        assert_eq!(change(&healthy, &[1, 2, 3], 2, |_| {}), None);
    }

    #[test]
    fn the_only_replica_that_stops_stays_eligible() {
        let alone = partition(&[1], &[1], 1);
        let stopped = change(&alone, &[], 1, |change| change.isr.clear());
        assert_eq!(stopped, Some((NO_LEADER, vec![], vec![1], vec![1], 6)));
        let down = Partition {
            elr: [1].into(),
            last_known_elr: [1].into(),
            ..partition(&[1], &[], NO_LEADER)
        };
        assert_eq!(
            change(&down, &[1], 1, |_| {}),
            Some((1, vec![1], vec![], vec![], 6))
        );
    }

    #[test]
    fn without_elr_the_last_in_sync_replica_stays_in_sync() {
        let alone = partition(&[1], &[1], 1);
        let stopped = change(&alone, &[], 0, |change| change.isr.clear());
        assert_eq!(stopped, Some((NO_LEADER, vec![1], vec![], vec![], 6)));
    }

    #[test]
    fn elections_by_kind() {
        let behind = partition(&[1, 2, 3], &[2], 2);
        let cases = [
            (Election::Online, vec![1, 2, 3], None),
            (Election::Preferred, vec![1, 2, 3], None),
            (
                Election::Unclean,
                vec![1, 3],
                Some((1, vec![1], vec![], vec![], 6)),
            ),
            (
                Election::Online,
                vec![1, 3],
                Some((NO_LEADER, vec![2], vec![], vec![], 6)),
            ),
        ];
        for (election, live, expected) in cases {
            let got = change(&behind, &live, 0, |change| change.election = election);
            assert_eq!(got, expected, "{election:?} with {live:?} alive");
        }
        let in_sync = partition(&[1, 2, 3], &[3, 1, 2], 2);
        let got = change(&in_sync, &[1, 2, 3], 0, |change| {
            change.election = Election::Preferred
        });
        assert_eq!(got, Some((1, vec![3, 1, 2], vec![], vec![], 5 + 1)));
    }

    #[test]
    fn shrinking_below_min_isr_keeps_the_leaver_eligible_unless_its_log_is_in_doubt() {
        let full = partition(&[1, 2, 3], &[1, 2], 1);
        let leave = |change: &mut PartitionChange<'_>| change.isr = vec![1];
        assert_eq!(
            change(&full, &[1, 3], 2, leave),
            Some((1, vec![1], vec![2], vec![], 5))
        );
        let crash = |change: &mut PartitionChange<'_>| {
            change.isr = vec![1];
            change.unclean_shutdown = Some(2);
        };
        assert_eq!(
            change(&full, &[1, 3], 2, crash),
            Some((1, vec![1], vec![], vec![], 5))
        );
    }

    #[test]
    fn a_reassignment_completes_when_the_added_are_in_sync() {
        let moving = Partition {
            adding_replicas: [3].into(),
            removing_replicas: [1].into(),
            ..partition(&[2, 3, 1], &[1, 2], 1)
        };
        assert_eq!(
            change(&moving, &[1, 2, 3], 0, |change| change.isr = vec![1, 2]),
            None
        );
        let done = change(&moving, &[1, 2, 3], 0, |change| change.isr = vec![1, 2, 3]);
        assert_eq!(done, Some((2, vec![2, 3], vec![], vec![], 6)));
    }

    /// It may become one again, with an empty log.
    #[test]
    fn who_is_no_replica_any_more_is_not_eligible() {
        let moving = Partition {
            adding_replicas: [3].into(),
            removing_replicas: [1].into(),
            elr: [2].into(),
            ..partition(&[3, 2, 1], &[1], 1)
        };
        let done = change(&moving, &[1, 3], 2, |change| change.isr = vec![1, 3]);
        assert_eq!(done, Some((3, vec![3], vec![2], vec![], 6)));
        let alone = Partition {
            elr: [1].into(),
            last_known_elr: [1].into(),
            ..partition(&[1, 2], &[], -1)
        };
        let moved = change(&alone, &[], 1, |change| change.replicas = vec![2]);
        assert_eq!(
            moved,
            Some((NO_LEADER, vec![], vec![], vec![], 6)),
            "nor known as the last leader"
        );
    }
}
