//! Offsets that are committed in transactions: TxnOffsetCommit, and the markers that end the transactions.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::OffsetCommitRequest;

use super::{Group, Shard};
use crate::answer::{Answer, RequestContext, Response};
use crate::completion::{Completion, EndMarker, OffsetsProducer, TransactionalBatch};
use crate::moment::Moment;
use crate::offsets::{CommitCheck, CommitPermission, refuse_commit};
use crate::step::{Step, Write};

/// From this version on, TxnOffsetCommit can return GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH.
const KIP_1319_FROM: i16 = 6;
/// The OffsetCommit version that a group is told. It refuses old ones, which must not apply to TxnOffsetCommit.
const NEWEST_VERSION: i16 = i16::MAX;

impl Shard {
    /// TxnOffsetCommit 0–6, given as the equivalent OffsetCommit. The offsets take effect when a
    /// marker commits the producer's transaction. The caller has left out unknown topics and
    /// partitions, and gives both name and id of every topic.
    pub fn txn_offset_commit<'a>(
        &mut self,
        context: &RequestContext<'_>,
        producer: OffsetsProducer,
        request: &'a OffsetCommitRequest<'_>,
    ) -> Step<'a> {
        let refuse = |error| {
            // Older producers know a stale member epoch only as an illegal generation.
            let is_known =
                context.api_version >= KIP_1319_FROM || error != ErrorCode::STALE_MEMBER_EPOCH;
            let error = if is_known {
                error
            } else {
                ErrorCode::ILLEGAL_GENERATION
            };
            Step::answer(
                context.request,
                Response::OffsetCommit(refuse_commit(request, error)),
            )
        };

        let right = match self.admit_txn_commit(context, request) {
            Ok(right) => right,
            Err(error) => return refuse(error),
        };

        let metadata_length_max = self.settings.offset_metadata_max_bytes;
        let check = CommitCheck {
            now_ms: context.now.wall_ms,
            metadata_length_max,
            right,
        };
        let (records, response) = check.commit(request);
        // A member with an earlier epoch may commit only the partitions that it has owned since then. One stale
        // partition refuses the whole request.
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        if partitions.any(|partition| partition.error_code == ErrorCode::STALE_MEMBER_EPOCH) {
            return refuse(ErrorCode::STALE_MEMBER_EPOCH);
        }

        let answer = Answer {
            request: context.request,
            response: Response::OffsetCommit(response),
        };
        // Each accepted partition has a record. Without any there is nothing to wait for.
        if records.is_empty() {
            return Step {
                answers: vec![answer],
                write: None,
            };
        }

        let batch = TransactionalBatch::Offsets(producer);
        let completion = Completion::Transactional { batch, answer };
        Step {
            answers: Vec::new(),
            write: Some(Write::new(records, completion)),
        }
    }

    /// Checks the sender, and returns which partitions it may commit. A producer that names no member may commit in
    /// any state of the group, since old producers never name one.
    fn admit_txn_commit(
        &self,
        context: &RequestContext<'_>,
        request: &OffsetCommitRequest<'_>,
    ) -> Result<CommitPermission, ErrorCode> {
        self.unavailable_to_members(&request.group_id)
            .map_or(Ok(()), Err)?;

        let member_id = &*request.member_id;
        let generation = request.generation_id_or_member_epoch;
        let instance_id = request.group_instance_id.as_deref();
        let names_no_member = generation < 0 && member_id.is_empty() && instance_id.is_none();

        match self.groups.get(request.group_id.as_ref()) {
            Some(Group::Share(_)) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Some(_) if names_no_member => Ok(CommitPermission::All),
            Some(Group::Classic(group)) => {
                match group.validate_commit(member_id, instance_id, generation) {
                    // REBALANCE_IN_PROGRESS means that the member and its generation are valid, and only the
                    // assignment is outstanding. That does not stop a transactional commit.
                    Ok(()) | Err(ErrorCode::REBALANCE_IN_PROGRESS) => Ok(CommitPermission::All),
                    Err(error) => Err(error),
                }
            }
            Some(Group::Consumer(group)) => group
                .admit_commit(member_id, generation, NEWEST_VERSION)
                .map(CommitPermission::Consumer),
            Some(Group::Streams(group)) => group
                .admit_commit(member_id, generation, NEWEST_VERSION)
                .map(CommitPermission::Streams),
            // A commit without a generation needs no existing group. Its records create one.
            None if generation < 0 => Ok(CommitPermission::All),
            None if context.api_version >= KIP_1319_FROM => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            None => Err(ErrorCode::ILLEGAL_GENERATION),
        }
    }

    /// WriteTxnMarkers for this partition: applies or drops the producer's pending offsets.
    pub fn end_transaction(
        &mut self,
        context: &RequestContext<'_>,
        marker: EndMarker,
    ) -> Step<'static> {
        if let Some(error) = self.unavailable() {
            return Step::answer(context.request, Response::TransactionEnded(error));
        }

        let batch = TransactionalBatch::Marker(marker);
        let response = Response::TransactionEnded(ErrorCode::NONE);
        let answer = Answer {
            request: context.request,
            response,
        };
        let completion = Completion::Transactional { batch, answer };
        Step {
            answers: Vec::new(),
            write: Some(Write::new(Vec::new(), completion)),
        }
    }

    /// Applies a transaction's batch that was appended. Its answer waits for the commit.
    pub(super) fn transactional_appended(
        &mut self,
        write: Write<'_>,
        batch: TransactionalBatch,
        answer: Answer,
        base_offset: i64,
        now: Moment,
    ) {
        match batch {
            TransactionalBatch::Offsets(OffsetsProducer { producer_id, .. }) => {
                // Replayed with a producer id, the offsets stay pending until that producer's marker.
                for (record_offset, record) in (base_offset..).zip(&write.records) {
                    self.replay(
                        record_offset,
                        producer_id,
                        &record.key,
                        record.value.as_ref(),
                    );
                }
                self.written_end = base_offset + write.records.len() as i64;
            }
            TransactionalBatch::Marker(EndMarker {
                producer_id,
                is_commit,
                ..
            }) => {
                // This applies or drops the pending offsets, and moves `written_end` past the marker.
                self.replay_marker(base_offset, producer_id, is_commit);
            }
        }

        self.wait_for_commit(Completion::Answer(answer), now);
    }
}
