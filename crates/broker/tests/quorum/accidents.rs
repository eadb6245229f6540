//! Damage to the files of a node's metadata log, and what the node has afterwards.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klamm_harness::in_process::{Cluster, Node};
use klamm_log::disk::{self, Disk};
use klamm_protocol::ErrorCode;

pub(crate) const FOLDER: &str = "/data/__cluster_metadata-0";
pub(crate) const LEDGER: &str = "/data/.klamm-quorum";

/// One accident. The text is the end of a file's name; of several such files it hits the largest.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Accident {
    /// A bit in the middle.
    Flipped(&'static str),
    LastBitFlipped(&'static str),
    Zeroed(&'static str),
    Unreadable(&'static str),
    Emptied(&'static str),
    Removed(&'static str),
    FolderRemoved,
    FolderAndLedgerRemoved,
}

impl Accident {
    /// Returns the damaged file's bytes, if there still is such a file.
    pub(crate) fn happen(self, node: &Node) -> Option<Vec<u8>> {
        let disk = node.disk();
        let ending = match self {
            Self::Flipped(ending)
            | Self::LastBitFlipped(ending)
            | Self::Zeroed(ending)
            | Self::Unreadable(ending)
            | Self::Emptied(ending)
            | Self::Removed(ending) => ending,
            Self::FolderRemoved | Self::FolderAndLedgerRemoved => {
                disk.erase(Path::new(FOLDER)).unwrap();
                if matches!(self, Self::FolderAndLedgerRemoved) {
                    disk.erase(Path::new(LEDGER)).unwrap();
                }
                return None;
            }
        };

        let mut candidates = files(node);
        candidates.retain(|path, _| path.to_str().unwrap().ends_with(ending));
        let largest = candidates.into_iter().max_by_key(|(_, bytes)| bytes.len());
        let (path, bytes) = largest.expect("the node has such a file");
        let middle = bytes.len() / 2;
        let flip = |at: usize| disk.corrupt(&path, at as u64, &[bytes[at] ^ 1]).unwrap();
        match self {
            Self::Flipped(_) => flip(middle),
            Self::LastBitFlipped(_) => flip(bytes.len() - 1),
            Self::Zeroed(_) => disk.corrupt(&path, 0, &vec![0; bytes.len()]).unwrap(),
            Self::Unreadable(_) => disk.make_unreadable(&path, middle as u64..middle as u64 + 1),
            Self::Emptied(_) => disk.cut_short(&path, 0).unwrap(),
            _ => disk.erase(&path).unwrap(),
        }
        files(node).remove(&path).filter(|bytes| !bytes.is_empty())
    }
}

/// Returns the files of a node's metadata log.
pub(crate) fn files(node: &Node) -> BTreeMap<PathBuf, Vec<u8>> {
    node.disk().files_below(Path::new(FOLDER))
}

/// Returns the contents of the files that a node has kept aside.
pub(crate) fn kept(node: &Node) -> Vec<Vec<u8>> {
    let mut all = node.disk().files_below(Path::new("/data"));
    all.retain(|path, _| path.extension().is_some_and(|ending| ending == "kept"));
    all.into_values().collect()
}

/// Whether a segment or a snapshot of a node names a topic.
pub(crate) fn has_topic(node: &Node, topic: &str) -> bool {
    let has_name = |bytes: &Vec<u8>| {
        bytes
            .windows(topic.len())
            .any(|part| part == topic.as_bytes())
    };
    files(node).values().any(has_name)
}

/// Creates a topic, and waits until all running nodes have stored that.
pub(crate) fn create_everywhere(cluster: &Cluster, broker: i32, topic: &str) {
    cluster.until("the topic is created", || {
        let error_code = cluster.create_topic(broker, topic, 1);
        [ErrorCode::NONE, ErrorCode::TOPIC_ALREADY_EXISTS].contains(&error_code)
    });
    cluster.until("the broker serves the topic", || {
        topics(cluster, broker).iter().any(|name| name == topic)
    });
    for id in cluster.running() {
        cluster.until("the node has the topic", || {
            has_topic(cluster.node(id), topic)
        });
    }
}

/// Returns the topics that a broker serves, in the order of their names.
pub(crate) fn topics(cluster: &Cluster, broker: i32) -> Vec<String> {
    let topics = cluster.metadata(broker).topics.into_iter();
    let mut names: Vec<_> = topics
        .map(|topic| topic.name.unwrap().into_owned())
        .collect();
    names.sort();
    names
}

/// Copies a stopped node's directory to another node's disk, and returns where.
pub(crate) fn copy_directory(cluster: &Cluster, from: i32, to: i32) -> PathBuf {
    let target = PathBuf::from(format!("/copy-of-{from}"));
    let disk = cluster.node(to).disk();
    let _ = disk.erase(&target);
    for (path, bytes) in cluster.node(from).disk().files_below(Path::new("/data")) {
        let path = target.join(path.strip_prefix("/data").unwrap());
        disk.create_dir(path.parent().unwrap()).unwrap();
        disk::replace_file(disk, &path, &bytes, true).unwrap();
    }
    target
}
