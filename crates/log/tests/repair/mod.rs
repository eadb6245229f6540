//! Damage to one copy of a log: it is noticed, no wrong record is read, and another copy repairs it.

mod checks;
mod filling;
mod kept;
mod lost_end;
mod manifest;
mod missing;
mod whole_copy;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_layout::names::TopicPartition;
use klamm_log::disk::simulated::{Crash, SimulatedDisk};
use klamm_log::disk::{self, Disk};
use klamm_log::{
    AbortedTransaction, Filled, LeaderAppend, Loading, Log, LogConfig, LogDirs, ReadError,
    ScrubPosition,
};
use klamm_protocol::Uuid;

use crate::support::dirs::{formatted, metadata, partition};
use crate::support::{batch, marker, read_all, transactional};

const FOLDER: &str = "/data/topic-0";
/// The result of `Node::kinds` for a log without damage.
const INTACT: [&str; 0] = [];

/// A node with one partition.
struct Node {
    disk: SimulatedDisk,
    dirs: LogDirs,
}

fn config() -> Arc<LogConfig> {
    Arc::new(LogConfig {
        segment_bytes: 600,
        index_interval_bytes: 100,
        ..LogConfig::default()
    })
}

fn load(disk: &SimulatedDisk) -> LogDirs {
    load_with(disk, &config())
}

fn load_with(disk: &SimulatedDisk, config: &Arc<LogConfig>) -> LogDirs {
    let dirs = formatted(disk, &["/data"]);
    let config_of = |_: &TopicPartition| Arc::clone(config);
    let loading = Loading {
        config_of: &config_of,
        except: &metadata(),
        threads: 1,
        now_ms: 0,
    };
    let report = dirs.load(&loading).unwrap();
    assert!(report.failed.is_empty(), "{:?}", report.failed);

    dirs
}

impl Node {
    /// Has 40 committed batches of three leaders, with transactions that span segments.
    fn filled() -> Self {
        Self::filled_with(config())
    }

    fn filled_with(config: Arc<LogConfig>) -> Self {
        let disk = SimulatedDisk::seeded(1);
        let node = Self::start(disk);
        let log = node.log();
        log.set_config(config);

        let mut sequence = 0;
        for number in 0..40 {
            let leader = LeaderAppend::client(number / 15, 0);
            match number % 10 {
                2 | 5 => {
                    log.append_as_leader(&[transactional((9, 0), sequence, &["t"])], leader)
                        .unwrap();
                    sequence += 1;
                }
                9 => {
                    let end = marker((9, 0), number % 20 == 9, 0);
                    log.append_as_leader(&[end], LeaderAppend::coordinator(number / 15, 0))
                        .unwrap();
                }
                _ => {
                    log.append_as_leader(&[batch(number.into(), &["a", "b"])], leader)
                        .unwrap();
                }
            }
        }

        log.advance_high_watermark(i64::MAX);
        node.dirs
            .checkpointer()
            .checkpoint_high_watermarks()
            .unwrap();
        node
    }

    fn start(disk: SimulatedDisk) -> Self {
        let dirs = load(&disk);
        if dirs.get(&partition(0)).is_none() {
            let topic_id = Some(Uuid::from_u128(7));
            dirs.create(&partition(0), topic_id, None, config(), 0)
                .unwrap();
        }
        Self { disk, dirs }
    }

    fn stop(self, is_clean: bool) -> SimulatedDisk {
        if is_clean {
            self.dirs.close(1, 1).unwrap();
        }
        drop(self.dirs);
        self.disk.restart(Crash::Process);
        self.disk
    }

    fn log(&self) -> Arc<Log> {
        self.dirs.get(&partition(0)).unwrap().log
    }

    fn scrub(&self) {
        let mut next = Some(ScrubPosition::default());
        while let Some(at) = next {
            let step = self.log().scrubber().scrub(at, 200);
            if let Some(error) = &step.error {
                self.dirs.suspects().note_error(error);
            }
            next = step.next;
        }
    }

    /// Does what a broker does for a suspect follower of `source`.
    fn repair_from(&self, source: &Self) {
        let log = self.log();
        while log.repair().inspect(0).unwrap().is_some() {}
        while let Some(hole) = log.repair().holes().first() {
            let offer = source
                .log()
                .repair()
                .offer(hole.offsets.clone(), 300)
                .unwrap();
            let filled = log.repair().fill(hole, &offer, 0).unwrap();
            assert!(
                matches!(filled, Filled::Repaired(_)),
                "{filled:?} at {hole:?}"
            );
        }

        let rest = read_all(&source.log(), log.log_end_offset());
        if !rest.is_empty() {
            log.append_as_follower(&rest, i32::MAX, 0).unwrap();
        }
        log.advance_high_watermark(i64::MAX);
        log.check_invariants();
    }

    /// Reads from the start as a `read_committed` consumer does, until a read fails.
    fn consume(&self) -> (Vec<u8>, Vec<AbortedTransaction>) {
        let log = self.log();
        let mut bytes = Vec::new();
        let mut aborted = Vec::new();
        let mut offset = log.log_start_offset();

        while offset < log.log_end_offset() {
            let read = log
                .read(offset, i64::MAX, 200, true, None)
                .and_then(|slice| {
                    aborted.extend(log.reader().aborted_transactions_in(offset, &slice)?);
                    Ok(slice)
                });
            let slice = match read {
                Ok(slice) => slice,
                Err(ReadError::Storage(error)) => {
                    self.dirs.suspects().note_error(&error);
                    break;
                }
                Err(error) => panic!("{error}"),
            };
            let Some(data) = slice.data else { break };
            let start = bytes.len();
            bytes.resize(start + data.length, 0);
            disk::read_exact_at(&*data.file, &mut bytes[start..], data.position).unwrap();
            offset = slice.end_offset;
        }

        aborted.sort_by_key(|entry| entry.last_offset);
        aborted.dedup();
        (bytes, aborted)
    }

    fn kinds(&self) -> Vec<&'static str> {
        let damage = self.log().damage();
        damage.iter().map(|range| damage.status_of(range)).collect()
    }
}

fn files(disk: &SimulatedDisk, ending: &str) -> Vec<PathBuf> {
    let entries = disk.list(Path::new(FOLDER)).unwrap().into_iter();
    entries
        .filter(|entry| entry.name.ends_with(ending))
        .map(|entry| Path::new(FOLDER).join(entry.name))
        .collect()
}

fn manifest(disk: &SimulatedDisk) -> PathBuf {
    let mut paths = files(disk, "").into_iter();
    paths
        .find(|path| path.to_string_lossy().contains(".klamm-manifest-"))
        .unwrap()
}

fn flip(disk: &SimulatedDisk, path: &Path, position: u64, mask: u8) {
    let content = disk::read_file(disk, path, u64::MAX).unwrap();
    disk.corrupt(path, position, &[content[position as usize] ^ mask])
        .unwrap();
}
