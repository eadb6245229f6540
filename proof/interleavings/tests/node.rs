//! A node with one small log, and the records that it must have after a race.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use klamm_layout::names::{FileKind, TopicPartition, file_name};
use klamm_log::disk::read_exact_at;
use klamm_log::disk::simulated::{Crash, SimulatedDisk};
use klamm_log::{LeaderAppend, Loading, Log, LogConfig, LogDirs, Offer, ReadError};
use klamm_protocol::Uuid;
use klamm_records::{AcceptedBatch, BatchBuilder, BatchHeader, NewRecord, batches};

use crate::operations::Operation;

/// The log begins with four segments. Each has two batches with one record, both of one key.
pub const ORIGINAL_END: i64 = 8;
pub const TRUNCATED_FROM: i64 = 5;
pub const DELETED_BELOW: i64 = 4;
const DAMAGED_OFFSET: i64 = 2;
const SEGMENT_BYTES: u64 = 150;

#[derive(Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    pub value: String,
}

impl Record {
    pub fn original(offset: i64) -> Self {
        let value = offset.to_string();
        Self { offset, value }
    }
}

pub struct Node {
    pub dirs: LogDirs,
    pub log: Arc<Log>,
    /// An intact replica's response to a request for the damaged batch.
    pub offer: Option<Offer>,
    pub appended_offset: OnceLock<i64>,
    disk: SimulatedDisk,
    operations: Vec<Operation>,
}

impl Node {
    pub fn prepared_for(operations: &[Operation]) -> Self {
        let config = Arc::new(LogConfig {
            segment_bytes: SEGMENT_BYTES,
            compact: operations.contains(&Operation::Compact),
            is_tiered: operations.contains(&Operation::Evict),
            ..LogConfig::default()
        });
        let disk = SimulatedDisk::seeded(1);
        let dirs = start(&disk, &config);
        let topic_id = Some(Uuid::from_u128(7));
        let directory = dirs.directories()[0].id();
        let replica = dirs.create(&partition(), topic_id, directory, config, 0);
        let log = replica.unwrap().log;
        // Without this checkpoint, the startup after the race would not trust the manifest.
        dirs.checkpointer().checkpoint_high_watermarks().unwrap();

        for offset in 0..ORIGINAL_END {
            let batch = [batch(&(offset / 2).to_string(), &offset.to_string())];
            log.append_as_leader(&batch, LeaderAppend::client(0, 0))
                .unwrap();
        }
        log.advance_high_watermark(ORIGINAL_END);
        assert_eq!(log.segment_base_offsets(), [0, 2, 4, 6]);

        if operations.contains(&Operation::Move) {
            let target = dirs.directories()[1].id().unwrap();
            assert!(dirs.moves().start_move(&partition(), target, 0).unwrap());
        }
        let is_damaged = operations.contains(&Operation::Repair);
        Self {
            offer: is_damaged.then(|| damage(&disk, &log)),
            dirs,
            log,
            appended_offset: OnceLock::new(),
            disk,
            operations: operations.to_vec(),
        }
    }

    pub fn may_compact(&self, offset: i64) -> bool {
        self.runs(Operation::Compact) && offset % 2 == 0
    }

    pub fn may_truncate(&self, offset: i64) -> bool {
        self.runs(Operation::Truncate) && offset >= TRUNCATED_FROM
    }

    pub fn may_remove(&self, offset: i64) -> bool {
        let deletes = self.runs(Operation::Evict) || self.runs(Operation::Expire);
        deletes && offset < DELETED_BELOW || self.may_truncate(offset)
    }

    /// Finishes the work that the race has interrupted, and checks the log before and after a crash.
    pub fn check(mut self) {
        if self.runs(Operation::Repair) {
            Operation::Repair.run(&self);
        }
        if self.runs(Operation::Move) {
            let moving = self.dirs.moves().move_of(&partition()).unwrap();
            self.log = self.dirs.moves().finish_move(&moving, 0).unwrap().log;
        }

        let start_offset = self.log.local_log_start_offset();
        assert!(start_offset == 0 || self.may_remove(start_offset - 1));
        let records = read_intact(&self.log, start_offset);
        let mut expected: Vec<_> = (start_offset..ORIGINAL_END).map(Record::original).collect();
        expected.retain(|record| !self.may_truncate(record.offset));
        expected.retain(|record| !self.may_compact(record.offset) || records.contains(record));
        // An append at the original end came before any truncation.
        if let Some(&offset) = self.appended_offset.get()
            && !(offset == ORIGINAL_END && self.may_truncate(offset))
        {
            let value = "new".to_owned();
            expected.push(Record { offset, value });
        }
        assert_eq!(records, expected);

        self.log.flush(i64::MAX).unwrap();
        let config = self.log.config();
        let disk = self.disk.clone();
        drop(self);
        disk.restart(Crash::Process);
        let dirs = start(&disk, &config);
        let recovered = dirs.get(&partition()).unwrap().log;
        assert_eq!(read_intact(&recovered, start_offset), expected);
    }

    fn runs(&self, operation: Operation) -> bool {
        self.operations.contains(&operation)
    }
}

pub fn partition() -> TopicPartition {
    TopicPartition::new("topic", 0)
}

pub fn batch(key: &str, value: &str) -> AcceptedBatch<'static> {
    let mut builder = BatchBuilder::new(0);
    builder.append(&NewRecord {
        timestamp: 0,
        key: Some(key.as_bytes()),
        value: Some(value.as_bytes()),
        headers: &[],
    });
    builder.finish()
}

/// Returns the records of one fetch. Panics if they cannot be sent, or are not intact.
pub fn read(log: &Log, offset: i64) -> Result<Vec<Record>, ReadError> {
    let Some(data) = log.read(offset, i64::MAX, usize::MAX, true, None)?.data else {
        return Ok(Vec::new());
    };
    let mut bytes = vec![0; data.length];
    read_exact_at(&*data.file, &mut bytes, data.position).unwrap();

    let mut found = Vec::new();
    for batch in batches(&bytes).map(Result::unwrap) {
        batch.check_crc().unwrap();
        let mut records = batch.records(Default::default()).unwrap();
        while let Some(record) = records.next_record().unwrap() {
            found.push(Record {
                offset: record.offset,
                value: String::from_utf8(record.value.unwrap().to_vec()).unwrap(),
            });
        }
    }
    Ok(found)
}

fn read_intact(log: &Log, mut offset: i64) -> Vec<Record> {
    log.check_invariants();
    assert!(!log.is_failed());
    assert!(log.damage().is_empty(), "{:?}", log.damage());

    let mut all = Vec::new();
    loop {
        let records = read(log, offset).unwrap();
        let Some(last) = records.last() else {
            return all;
        };
        offset = last.offset + 1;
        all.extend(records);
    }
}

fn start(disk: &SimulatedDisk, config: &Arc<LogConfig>) -> LogDirs {
    let paths = ["/a", "/b"].map(PathBuf::from);
    let dirs = LogDirs::open(Arc::new(disk.clone()), &paths, 100).unwrap();
    let mut ids = (1000..).map(Uuid::from_u128);
    dirs.directories()
        .format("cluster", 1, || ids.next().unwrap())
        .unwrap();
    let loading = Loading {
        config_of: &|_| Arc::clone(config),
        except: &TopicPartition::new("__cluster_metadata", 0),
        threads: 1,
        now_ms: 0,
    };
    assert!(dirs.load(&loading).unwrap().failed.is_empty());
    dirs
}

/// Corrupts the first batch of a segment. Returns it as it was.
fn damage(disk: &SimulatedDisk, log: &Log) -> Offer {
    let offer = log
        .repair()
        .offer(DAMAGED_OFFSET..DAMAGED_OFFSET + 1, usize::MAX);
    let path = log.dir().join(file_name(DAMAGED_OFFSET, FileKind::Log));
    disk.corrupt(&path, BatchHeader::SIZE as u64, &[0xff])
        .unwrap();
    log.damage_tracker()
        .doubt(DAMAGED_OFFSET, "a wrong checksum");
    offer.unwrap()
}
