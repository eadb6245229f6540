//! The targets' code, their first inputs, and what they share: every message by its name, the one rule all bytes have to obey, and a
//! way past checksums.

pub mod avro;
pub mod backup_manifests;
pub mod binlog;
pub mod compression;
pub mod ddl;
pub mod der;
pub mod filters;
pub mod iceberg_manifests;
pub mod log_files;
pub mod log_folder;
pub mod metadata_log;
pub mod mongodb_replies;
pub mod protobuf;
pub mod record_batches;
pub mod requests;
pub mod responses;
pub mod sasl;
pub mod seeds;
pub mod settings;
pub mod stored_records;
pub mod tokens;

use std::{collections::HashMap, sync::LazyLock};

use klamm_protocol::{Decode, DecodeError, Encode, Reader, Writer, extensions, messages};
use klamm_records::BatchHeader;

/// Decodes a message and, if that is one, checks that it survives being encoded and decoded again.
pub type Check = fn(&[u8], i16) -> Result<(), DecodeError>;

macro_rules! checks {
    ($table:ident in $module:ident: $($name:ident)*) => {
        static $table: LazyLock<HashMap<&'static str, Check>> = LazyLock::new(|| {
            HashMap::from([$((stringify!($name), (|bytes, version| {
                let encoded = encode(&$module::$name::decode(&mut Reader::new(bytes), version)?, version);
                let mut r = Reader::new(&encoded);
                let again = $module::$name::decode(&mut r, version).expect("what was encoded decodes");
                r.finish().expect("to the last byte");
                assert_eq!(encode(&again, version), encoded);
                Ok(())
            }) as Check)),*])
        });
    };
    ($($name:ident)*) => { checks!(KAFKA_CHECKS in messages: $($name)*); };
}

klamm_protocol::for_each_message!(checks);

// Each extension has a first input, so the tests fail for one that is missing here.
checks!(EXTENSION_CHECKS in extensions:
    MirrorWriteRequest MirrorWriteResponse
    DescribeNodeRequest DescribeNodeResponse
    DescribeScramKeysRequest DescribeScramKeysResponse
    AlterScramKeysRequest AlterScramKeysResponse
    MirrorCommitRequest MirrorCommitResponse
    ListRecordTimesRequest ListRecordTimesResponse
    HoldCommitsRequest HoldCommitsResponse
    ReportHealthRequest ReportHealthResponse
    RelayPointersRequest RelayPointersResponse
    FetchRangeRequest FetchRangeResponse
    AlterCopiesRequest AlterCopiesResponse
    DescribeTrashRequest DescribeTrashResponse
    RemoveTrashRequest RemoveTrashResponse
    HoldDeletedTopicRequest HoldDeletedTopicResponse
    RestoreOffsetsRequest RestoreOffsetsResponse
    UndeleteTopicRequest UndeleteTopicResponse
    DescribeShareStateRequest DescribeShareStateResponse
    AlterShareStateRequest AlterShareStateResponse
    EndShareWaitsRequest EndShareWaitsResponse
);

fn encode(message: &impl Encode, version: i16) -> Vec<u8> {
    let mut w = Writer::new();
    message
        .encode(&mut w, version)
        .expect("what was decoded encodes");
    w.into_bytes()
}

/// Runs a parser that reads from a socket. Its input is in memory, so it never waits.
fn block_on<T>(parse: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("a runtime")
        .block_on(parse)
}

/// The check of the message with this name.
pub fn check(name: &str) -> Check {
    *KAFKA_CHECKS
        .get(name)
        .unwrap_or_else(|| &EXTENSION_CHECKS[name])
}

/// Gives every whole batch the CRC of its bytes, so that changes reach what lies behind the check.
pub fn repair_crcs(mut log: &mut [u8]) {
    while let Ok(header) = BatchHeader::parse(log) {
        let Some((batch, rest)) = std::mem::take(&mut log).split_at_mut_checked(header.size())
        else {
            return;
        };
        let Some(body) = batch.get(BatchHeader::SIZE..) else {
            return;
        };
        let crc = header.compute_crc(body);
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
        log = rest;
    }
}
