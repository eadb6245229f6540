//! The shard and its log: appends, commits and replay.
//!
//! A write's `Completion` says what happens when it is committed or fails. A *scan* deletes offsets in the
//! background, and no request waits for it.

use std::sync::Arc;

use klamm_protocol::coordinator_record::{GroupKey, GroupValue};
use klamm_protocol::messages::{GroupMetadataValue, OffsetCommitValue};
use klamm_protocol::{DecodeError, DecodeErrorKind, ErrorCode};

use super::{Group, PendingCompletion, Shard};
use crate::answer::{Answer, coordinator_error};
use crate::bounds::SCAN_RETRY_MS;
use crate::classic::ClassicGroup;
use crate::completion::Completion;
use crate::consumer::{self, ConsumerGroup};
use crate::moment::Moment;
use crate::offsets::CommittedOffset;
use crate::share;
use crate::step::{Conversion, Write};
use crate::streams;
use crate::turn::Turn;

/// The producer id of a record outside any transaction.
const NO_PRODUCER_ID: i64 = -1;

impl Shard {
    /// Reports that the last step's write is in the log, its first record at `base_offset`. The
    /// records take effect now. Their answers are returned when they are committed.
    pub fn appended(&mut self, mut write: Write<'_>, base_offset: i64, now: Moment) {
        if let Completion::Transactional { batch, answer } = write.completion {
            // The answer was moved out, so the field is filled again before `write` is passed on.
            write.completion = Completion::Nothing;
            return self.transactional_appended(write, batch, answer, base_offset, now);
        }

        // A rebalance is noted for the caller. Its reason is found from the members before the replay.
        self.rebalance = self.rebalance_of(&write);
        let Write {
            records,
            completion,
            conversion,
        } = write;

        for (record_offset, record) in (base_offset..).zip(&records) {
            // A classic group's record is not replayed. The live group has more than the record,
            // such as the members that are joining.
            if !matches!(record.value, Some(GroupValue::GroupMetadata(_))) {
                self.replay(
                    record_offset,
                    NO_PRODUCER_ID,
                    &record.key,
                    record.value.as_ref(),
                );
                // These update the members' deadlines. Each ignores the records of other kinds of groups.
                self.follow_consumer_record(&record.key, now);
                self.follow_share_record(&record.key, now);
                self.follow_streams_record(&record.key, now);
            }
        }
        self.written_end = base_offset + records.len() as i64;

        // The records have deleted a consumer group, and this classic group takes its place.
        if let Some(Conversion::Downgrade { group, rebalances }) = conversion {
            self.finish_downgrade(group, rebalances, now);
        }
        // A join starts its timers now, and only its answer waits for the commit.
        match self.take_effect(completion, now) {
            Completion::Nothing | Completion::Scan { .. } => {}
            completion => self.wait_for_commit(completion, now),
        }
    }

    /// Reports that the last step's write failed with `error`. Returns the answers of the requests
    /// that waited for it.
    #[must_use]
    pub fn append_failed(
        &mut self,
        write: Write<'_>,
        error: ErrorCode,
        now: Moment,
    ) -> Vec<Answer> {
        let answers = match write.completion {
            Completion::Scan { groups } => {
                self.retry_scan(groups, now);
                Vec::new()
            }
            completion => self.fail(completion, error, now),
        };

        match write.conversion {
            Some(Conversion::ReplacedConsumer(group)) => {
                self.groups
                    .insert(Arc::clone(group.id()), Group::Consumer(group));
            }
            Some(Conversion::ReplacedStreams(group)) => {
                self.groups
                    .insert(Arc::clone(group.id()), Group::Streams(group));
            }
            Some(Conversion::Downgrade { .. }) | None => {}
        }
        answers
    }

    /// Reports the partition's high watermark. Returns the answers that waited for records below
    /// `end_offset`.
    #[must_use]
    pub fn committed(&mut self, end_offset: i64, now: Moment) -> Vec<Answer> {
        self.committed_end = self.committed_end.max(end_offset.min(self.written_end));

        let mut answers = Vec::new();
        while self
            .waiting
            .front()
            .is_some_and(|first| first.end_offset <= self.committed_end)
        {
            if let Some(waiting) = self.waiting.pop_front() {
                answers.extend(self.complete(waiting.completion, now));
            }
        }
        answers
    }

    /// Whether everything that was appended is committed, so that reads can be answered at once.
    pub(super) fn is_settled(&self) -> bool {
        self.committed_end >= self.written_end
    }

    pub(super) fn wait_for_commit(&mut self, completion: Completion, now: Moment) {
        let deadline_ms = now.monotonic_ms + self.settings.offsets_commit_timeout_ms;
        self.waiting.push_back(PendingCompletion {
            end_offset: self.written_end,
            deadline_ms,
            completion,
        });
    }

    fn complete(&mut self, completion: Completion, now: Moment) -> Vec<Answer> {
        let mut turn = Turn::new(now, &self.settings, &mut self.timers);
        match completion {
            Completion::Nothing
            | Completion::Scan { .. }
            | Completion::NewGroup { .. }
            // These have taken effect with their append.
            | Completion::JoinedConsumerGroup { .. }
            | Completion::OpenedStreamsGroup { .. }
            // These wait as a plain answer.
            | Completion::Transactional { .. } => {}
            Completion::Answer(answer) => turn.answer(answer.request, answer.response),
            Completion::Assignment { group_id, request, assignments } => {
                if let Some(Group::Classic(group)) = self.groups.get_mut(&group_id) {
                    group.adopt_assignment(&mut turn, request, assignments);
                }
            }
            Completion::StaticReplacement(replacement) => {
                if let Some(Group::Classic(group)) = self.groups.get_mut(&replacement.group_id) {
                    group.confirm_replacement(&mut turn, &replacement);
                }
            }
        }
        turn.into_answers()
    }

    /// Answers the requests that waited for a write that has failed or timed out. A classic group holds its waiting
    /// requests itself, so there is nothing to answer if it is gone.
    pub(super) fn fail(
        &mut self,
        completion: Completion,
        log_error: ErrorCode,
        now: Moment,
    ) -> Vec<Answer> {
        let error = coordinator_error(log_error);
        let mut turn = Turn::new(now, &self.settings, &mut self.timers);
        match completion {
            Completion::Nothing | Completion::Scan { .. } => {}
            Completion::Answer(answer)
            | Completion::Transactional { answer, .. }
            | Completion::JoinedConsumerGroup { answer, .. }
            | Completion::OpenedStreamsGroup { answer, .. } => {
                let error = answer.response.error_for(log_error);
                turn.answer(answer.request, answer.response.into_failure(error));
            }
            Completion::NewGroup { group_id, request } => {
                if let Some(Group::Classic(group)) = self.groups.get_mut(&group_id) {
                    // The join that created the group gets the error.
                    group.fail_creation(&mut turn, request, error);
                }
            }
            Completion::Assignment {
                group_id, request, ..
            } => {
                if let Some(Group::Classic(group)) = self.groups.get_mut(&group_id) {
                    // The waiting syncs get the error, and the group rebalances.
                    group.reject_assignment(&mut turn, request, error);
                }
            }
            Completion::StaticReplacement(replacement) => {
                if let Some(Group::Classic(group)) = self.groups.get_mut(&replacement.group_id) {
                    // The static member's join gets the error, and its old member id is restored.
                    group.revert_replacement(&mut turn, *replacement, error);
                }
            }
        }
        turn.into_answers()
    }

    fn retry_scan(&mut self, groups: Vec<Arc<str>>, now: Moment) {
        if let Some(scan) = self.scans.front_mut() {
            for group_id in groups.into_iter().rev() {
                scan.remaining.push_front(group_id);
            }
            scan.since_ms = now.monotonic_ms + SCAN_RETRY_MS;
        }
    }

    /// Replays one record as it lies in the log. Records of kinds unknown here are left alone: a newer broker
    /// wrote them.
    ///
    /// # Errors
    /// If the key or the value of a known kind cannot be read.
    pub fn replay_bytes(
        &mut self,
        record_offset: i64,
        producer_id: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        let key = match GroupKey::decode(key) {
            Err(error) if matches!(error.kind(), DecodeErrorKind::UnknownRecord(_)) => {
                return Ok(());
            }
            decoded => decoded?,
        };

        let value = value
            .map(|bytes| GroupValue::decode(key.key(), bytes))
            .transpose()?;
        self.replay(record_offset, producer_id, &key, value.as_ref());
        Ok(())
    }

    /// Replays one record. `producer_id` is that of its batch where the batch is transactional, else −1.
    pub fn replay(
        &mut self,
        record_offset: i64,
        producer_id: i64,
        key: &GroupKey<'_>,
        value: Option<&GroupValue<'_>>,
    ) {
        match (key, value) {
            (GroupKey::OffsetCommit(key), Some(GroupValue::OffsetCommit(value))) => {
                let place = (&*key.group, &*key.topic, key.partition);
                self.replay_offset(
                    place,
                    producer_id,
                    CommittedOffset::of(record_offset, value),
                );
            }
            (GroupKey::LegacyOffsetCommit(key), Some(GroupValue::LegacyOffsetCommit(value))) => {
                let value = OffsetCommitValue {
                    offset: value.offset,
                    metadata: value.metadata.as_ref().into(),
                    commit_timestamp: value.commit_timestamp,
                    ..OffsetCommitValue::default()
                };
                let place = (&*key.group, &*key.topic, key.partition);
                self.replay_offset(
                    place,
                    producer_id,
                    CommittedOffset::of(record_offset, &value),
                );
            }
            (GroupKey::OffsetCommit(key), None) => {
                self.offsets.remove(&key.group, &key.topic, key.partition)
            }
            (GroupKey::LegacyOffsetCommit(key), None) => {
                self.offsets.remove(&key.group, &key.topic, key.partition);
            }
            (GroupKey::GroupMetadata(key), Some(GroupValue::GroupMetadata(value))) => {
                self.replay_group(&key.group, value);
            }
            (GroupKey::GroupMetadata(key), None) => self.remove_classic(&key.group),
            (key, value) => {
                // Each `group_id` is `Some` only for the keys of its own kind of group.
                if let Some(group_id) = consumer::group_id(key) {
                    self.replay_consumer(group_id, key, value);
                } else if let Some(group_id) = share::group_id(key) {
                    self.replay_share(group_id, key, value);
                } else if let Some(group_id) = streams::group_id(key) {
                    self.replay_streams(group_id, key, value);
                }
            }
        }
    }

    /// Replays a transaction marker at `record_offset`, which applies or drops the producer's
    /// pending offsets.
    pub fn replay_marker(&mut self, record_offset: i64, producer_id: i64, is_commit: bool) {
        self.written_end = self.written_end.max(record_offset + 1);
        self.offsets.end_transaction(producer_id, is_commit);
    }

    fn replay_offset(
        &mut self,
        (group_id, topic, partition): (&str, &str, i32),
        producer_id: i64,
        offset: CommittedOffset,
    ) {
        // A commit to an unknown group creates a classic group without members, which only holds
        // offsets.
        if !self.groups.contains_key(group_id) {
            let id: Arc<str> = group_id.into();
            let group = ClassicGroup::new(Arc::clone(&id), offset.commit_timestamp_ms);
            self.groups.insert(id, Group::Classic(Box::new(group)));
        }
        self.offsets
            .put(producer_id, group_id, topic, partition, offset);
    }

    fn replay_group(&mut self, group_id: &str, value: &GroupMetadataValue<'_>) {
        let id: Arc<str> = group_id.into();
        let group = ClassicGroup::from_record(Arc::clone(&id), value);
        self.replace_group(id, Group::Classic(Box::new(group)));
    }

    /// Removes the group only if it is a classic one, since the id may belong to another kind by
    /// now.
    fn remove_classic(&mut self, group_id: &str) {
        if let Some(Group::Classic(_)) = self.groups.get(group_id) {
            self.groups.remove(group_id);
        }
    }

    /// Gives the id to the group that a record describes. An earlier group of another kind either only
    /// held offsets, or was deleted by tombstones that compaction has removed.
    pub(super) fn replace_group(&mut self, id: Arc<str>, group: Group) {
        if matches!(group, Group::Share(_)) {
            self.share_group_ids.insert(Arc::clone(&id));
        } else {
            self.share_group_ids.remove(&id);
        }
        self.groups.insert(id, group);
    }

    fn replay_consumer(
        &mut self,
        group_id: &str,
        key: &GroupKey<'_>,
        value: Option<&GroupValue<'_>>,
    ) {
        if value.is_some() && !matches!(self.groups.get(group_id), Some(Group::Consumer(_))) {
            let id: Arc<str> = group_id.into();
            let group = ConsumerGroup::new(Arc::clone(&id));
            self.replace_group(id, Group::Consumer(Box::new(group)));
        }

        let Some(Group::Consumer(group)) = self.groups.get_mut(group_id) else {
            return;
        };
        if value.is_none() && matches!(key, GroupKey::ConsumerGroupMetadata(_)) {
            self.groups.remove(group_id);
        } else {
            group.apply(key, value);
        }
    }
}
