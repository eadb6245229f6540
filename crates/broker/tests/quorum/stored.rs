//! What a controller has on its disk.

use std::path::Path;

use klamm_harness::in_process::Node;
use klamm_log::disk::{self, Disk};
use klamm_metadata::ControlRecord;
use klamm_metadata::log_batch::{BatchContents, decode_batch};
use klamm_records::batches;

/// The bytes of the first segment of a node's metadata log.
pub(crate) fn log_bytes(node: &Node) -> Vec<u8> {
    let path = Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
    disk::read_file(node.disk(), path, 64 * 1024 * 1024).unwrap_or_default()
}

/// Where a node's metadata log says that the voters listen.
pub(crate) fn voter_ports(node: &Node) -> Vec<(i32, u16)> {
    let bytes = log_bytes(node);
    let batches = batches(&bytes).filter_map(|batch| decode_batch(&batch.ok()?).ok());
    let controls = batches.filter_map(|batch| match batch.contents {
        BatchContents::Control(records) => Some(records),
        BatchContents::Metadata(_) => None,
    });
    let newest = controls.flatten().filter_map(|record| match record {
        ControlRecord::Voters(record) => Some(record),
        _ => None,
    });
    let voters = newest
        .last()
        .map(|record| record.voters)
        .unwrap_or_default();
    voters
        .iter()
        .map(|voter| (voter.voter_id, voter.endpoints[0].port))
        .collect()
}

/// The names of a node's metadata snapshots.
pub(crate) fn snapshots(node: &Node) -> Vec<String> {
    let entries = node
        .disk()
        .list(Path::new("/data/__cluster_metadata-0"))
        .unwrap_or_default();
    let names = entries.into_iter().map(|entry| entry.name);
    names.filter(|name| name.ends_with(".checkpoint")).collect()
}

/// The id of a node's directory.
pub(crate) fn directory_id(node: &Node) -> klamm_protocol::Uuid {
    let meta = disk::read_file(node.disk(), Path::new("/data/meta.properties"), 10_000).unwrap();
    let meta = String::from_utf8(meta).unwrap();
    let id = meta
        .lines()
        .find_map(|line| line.strip_prefix("directory.id="))
        .unwrap();
    id.replace('\\', "").parse().unwrap()
}
