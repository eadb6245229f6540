//! Changing messages and record batches on their way.

use klamm_protocol::extensions::{RelayPointersResponse, ReportHealthRequest};
use klamm_protocol::{Decode, Encode, Reader, Records, Writer, messages};
use klamm_records::BatchHeader;

/// Where a batch has its checksum, which covers what follows it.
const CHECKSUM_AT: usize = 17;
/// Where a batch has producer id, epoch and sequence, one behind the other.
pub(super) const PRODUCER_AT: std::ops::Range<usize> = 43..57;

/// Changes a message in place. One that cannot be read stays as it is.
pub(super) fn change<T>(body: &mut Vec<u8>, version: i16, change: impl FnOnce(&mut T::Read<'_>))
where
    T: Readable,
{
    if let Some(changed) = T::changed(body, version, change) {
        *body = changed;
    }
}

/// A message that can be read and written again.
pub(super) trait Readable {
    /// The message as it borrows from bytes.
    type Read<'a>;

    /// The bytes of the changed message.
    fn changed(
        body: &[u8],
        version: i16,
        change: impl FnOnce(&mut Self::Read<'_>),
    ) -> Option<Vec<u8>>;
}

macro_rules! readable {
    ($($message:ident),*; $($owned:ident),*) => {
        $(readable!(@ $message, messages::$message<'_>, messages::$message<'a>);)*
        $(readable!(@ $owned, messages::$owned, messages::$owned);)*
    };
    (@ $message:ident, $any:ty, $read:ty) => {
        impl Readable for $any {
            type Read<'a> = $read;

            fn changed(body: &[u8], version: i16, change: impl FnOnce(&mut Self::Read<'_>)) -> Option<Vec<u8>> {
                let mut message = <Self::Read<'_> as Decode<'_>>::decode(&mut Reader::new(body), version).ok()?;
                change(&mut message);
                let mut writer = Writer::new();
                message.encode(&mut writer, version).ok()?;
                Some(writer.into_bytes())
            }
        }
    };
}

readable!(
    BrokerRegistrationRequest,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    CreateTopicsRequest,
    DeleteRecordsRequest,
    DescribeProducersResponse,
    EndTxnRequest,
    FetchRequest,
    FetchResponse,
    IncrementalAlterConfigsRequest,
    ListOffsetsResponse,
    MetadataResponse,
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetFetchRequest,
    OffsetFetchResponse,
    ProduceRequest,
    ProduceResponse,
    ReadShareGroupStateResponse,
    ShareAcknowledgeRequest,
    ShareFetchResponse,
    StreamsGroupHeartbeatResponse,
    SyncGroupResponse,
    TxnOffsetCommitRequest,
    VoteResponse,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse;
    AlterPartitionRequest,
    AlterPartitionResponse,
    BrokerHeartbeatRequest
);
readable!(@ ReportHealthRequest, ReportHealthRequest, ReportHealthRequest);
readable!(@ RelayPointersResponse, RelayPointersResponse<'_>, RelayPointersResponse<'a>);

/// Another last byte, and the checksum that goes with it.
pub(super) fn alter(records: &mut Option<Records<'_>>) {
    let Some(Records::Bytes(bytes)) = records else {
        return;
    };
    if bytes.len() <= PRODUCER_AT.end {
        return;
    }
    let batch = bytes.to_mut();
    let length = 12
        + batch[8..12]
            .iter()
            .fold(0_usize, |number, byte| number << 8 | usize::from(*byte));
    if length > PRODUCER_AT.end && batch.len() >= length {
        batch[length - 2] ^= 1;
        seal(&mut batch[..length]);
    }
}

/// Removes the first batch, if another one follows it.
pub(super) fn drop_first_batch(records: &mut Option<Records<'_>>) {
    let Some(Records::Bytes(bytes)) = records else {
        return;
    };
    let Ok(header) = BatchHeader::parse(bytes) else {
        return;
    };

    if header.size() < bytes.len() {
        bytes.to_mut().drain(..header.size());
    }
}

/// Changes producer id, epoch and sequence of all batches.
pub(super) fn change_producers(
    request: &mut messages::ProduceRequest<'_>,
    change: impl Fn((i64, i16, i32)) -> (i64, i16, i32),
) {
    for partition in request
        .topic_data
        .iter_mut()
        .flat_map(|topic| &mut topic.partition_data)
    {
        let Some(Records::Bytes(bytes)) = &mut partition.records else {
            continue;
        };
        let Ok(header) = BatchHeader::parse(bytes) else {
            continue;
        };
        let (id, epoch, sequence) = change((
            header.producer_id,
            header.producer_epoch,
            header.base_sequence,
        ));
        let batch = bytes.to_mut();
        batch[PRODUCER_AT].copy_from_slice(
            &[
                &id.to_be_bytes()[..],
                &epoch.to_be_bytes(),
                &sequence.to_be_bytes(),
            ]
            .concat(),
        );
        seal(batch);
    }
}

/// Gives a changed batch its checksum.
pub(super) fn seal(batch: &mut [u8]) {
    let checksum = crc32c::crc32c(&batch[CHECKSUM_AT + 4..]);
    batch[CHECKSUM_AT..CHECKSUM_AT + 4].copy_from_slice(&checksum.to_be_bytes());
}
