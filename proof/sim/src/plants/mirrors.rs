//! Bugs of exact mirrors.

use klamm_protocol::extensions::{MirrorCommitRequest, MirrorWriteRequest};
use klamm_protocol::messages::DescribeProducersResponse;
use klamm_protocol::{ApiKey, Decode, Encode, Reader, Writer};
use klamm_records::{Batch, Compression, MirrorAction, MirrorWrite};

use super::rewrite::change;
use super::{Plant, Plants};
use crate::call::Call;

impl Plants {
    pub(super) fn on_mirror_request(&self, key: ApiKey, version: i16, body: &mut Vec<u8>) {
        match key {
            ApiKey::MirrorWrite if self.strikes(Plant::MirrorSkips, 20) => {
                change_writes(body, version, |action| {
                    if let MirrorAction::Append { batches, .. } = action {
                        let first = Batch::parse(batches).map_or(0, |batch| batch.bytes().len());
                        batches.to_mut().drain(..first);
                    }
                })
            }
            ApiKey::MirrorWrite if self.is(Plant::DivergedTailKept) => {
                change_writes(body, version, |action| {
                    if let MirrorAction::Truncate { end_offset, offset } = action {
                        *offset = *end_offset;
                    }
                })
            }
            ApiKey::MirrorCommit if self.is(Plant::OffsetBeyondCopy) => {
                raise_offsets(body, version)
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
            for partition in response
                .topics
                .iter_mut()
                .flat_map(|topic| &mut topic.partitions)
            {
                partition
                    .active_producers
                    .retain(|it| (it.current_txn_start_offset >= 0) != hides_open);
            }
        });
    }
}

fn raise_offsets(body: &mut Vec<u8>, version: i16) {
    let Ok(mut request) = MirrorCommitRequest::decode(&mut Reader::new(body), version) else {
        return;
    };
    let partitions = request
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions);
    partitions.for_each(|partition| partition.offset += 10);
    let mut writer = Writer::new();
    if request.encode(&mut writer, version).is_ok() {
        *body = writer.into_bytes();
    }
}

fn change_writes(body: &mut Vec<u8>, version: i16, alter: impl Fn(&mut MirrorAction<'_>)) {
    let Ok(mut request) = MirrorWriteRequest::decode(&mut Reader::new(body), version) else {
        return;
    };
    let partitions = request
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions);
    for bytes in partitions.filter_map(|partition| partition.write.as_mut()) {
        if let Ok(mut write) = MirrorWrite::decode(bytes.as_bytes().unwrap_or_default(), usize::MAX)
        {
            alter(&mut write.action);
            *bytes = write.encode(Compression::None.into()).into();
        }
    }
    let mut writer = Writer::new();
    if request.encode(&mut writer, version).is_ok() {
        *body = writer.into_bytes();
    }
}
