//! Bugs of exact mirrors.

use klamm_metadata::mirror_state::MirrorState;
use klamm_protocol::ApiKey;
use klamm_protocol::messages::{DescribeProducersResponse, OffsetCommitRequest, ProduceRequest};
use klamm_records::{Batch, Compression, MirrorAction, MirrorWrite};

use super::rewrite::change;
use super::{Plant, Plants};
use crate::network::Call;

impl Plants {
    pub(super) fn on_mirror_request(&self, key: ApiKey, version: i16, body: &mut Vec<u8>) {
        match key {
            ApiKey::Produce if self.strikes(Plant::MirrorSkips, 20) => {
                change_writes(body, version, |action| {
                    if let MirrorAction::Append { batches, .. } = action {
                        let first = Batch::parse(batches).map_or(0, |batch| batch.bytes().len());
                        batches.to_mut().drain(..first);
                    }
                })
            }
            ApiKey::Produce if self.is(Plant::DivergedTailKept) => change_writes(body, version, |action| {
                if let MirrorAction::Truncate { end_offset, offset } = action {
                    *offset = *end_offset;
                }
            }),
            ApiKey::OffsetCommit if self.is(Plant::OffsetBeyondCopy) => {
                change::<OffsetCommitRequest<'_>>(body, version, |request| {
                    let partitions = request.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                    let mirrored = partitions
                        .filter(|it| MirrorState::epoch_of_commit(it.committed_leader_epoch).is_some());
                    mirrored.for_each(|partition| partition.committed_offset += 10);
                })
            }
            _ => {}
        }
    }

    pub(super) fn on_mirror_response(&self, call: &Call, body: &mut Vec<u8>) {
        if call.key != ApiKey::DescribeProducers
            || !self.is(Plant::ProducersNotReset) && !self.is(Plant::TransactionLeftOpen)
        {
            return;
        }
        let hides_open = self.is(Plant::TransactionLeftOpen);
        change::<DescribeProducersResponse<'_>>(body, call.version, |response| {
            for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                partition.active_producers.retain(|it| (it.current_txn_start_offset >= 0) != hides_open);
            }
        });
    }
}

fn change_writes(body: &mut Vec<u8>, version: i16, alter: impl Fn(&mut MirrorAction<'_>)) {
    change::<ProduceRequest<'_>>(body, version, |request| {
        let topics = request.topic_data.iter_mut().filter(|_| request.acks == MirrorWrite::ACKS);
        for records in topics.flat_map(|topic| &mut topic.partition_data).filter_map(|it| it.records.as_mut())
        {
            if let Ok(mut write) = MirrorWrite::decode(records.as_bytes().unwrap_or_default(), usize::MAX) {
                alter(&mut write.action);
                *records = write.encode(Compression::None.into()).into();
            }
        }
    });
}
