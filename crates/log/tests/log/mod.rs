//! One partition's log: what appends, reads, producers, truncation and retention do.

mod appends;
mod evicted_producers;
mod flushes;
mod holes;
mod many_segments;
mod open_files;
mod producers;
mod reads;
mod truncation;
mod waiting;

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::support::interposed::{InterposedDisk, Moment};
use crate::support::{
    DIR, batch, batch_of, marker, open_on, open_simulated, opening, read_all, simulated,
    transactional, values,
};
use klamm_log::disk::simulated::{Fault, Operation, SimulatedDisk};
use klamm_log::disk::{Access, Disk, write_all_at};
use klamm_log::{
    AppendError, Appended, FlushDue, LeaderAppend, Log, LogConfig, LogOpening, ProducerError,
    ReadError, verify,
};

const LEADER: LeaderAppend = LeaderAppend {
    leader_epoch: 0,
    origin: klamm_log::AppendOrigin::Client,
    now_ms: 0,
    is_transaction_v2: false,
    verification: None,
};

fn with(config: LogConfig) -> LogOpening {
    LogOpening {
        config: Arc::new(config),
        ..opening(DIR)
    }
}

fn new_log(config: LogConfig) -> (SimulatedDisk, Log) {
    let disk = simulated(1);
    let (log, _) = open_simulated(&disk, with(config));
    (disk, log)
}

/// Segments of two small batches.
fn small() -> LogConfig {
    LogConfig {
        segment_bytes: 160,
        index_interval_bytes: 50,
        ..LogConfig::default()
    }
}

fn append(log: &Log, batch: klamm_records::AcceptedBatch<'_>) -> Result<Appended, AppendError> {
    log.append_as_leader(&[batch], LEADER)
}

fn producer_error(result: Result<Appended, AppendError>) -> ProducerError {
    match result {
        Err(AppendError::Producer(error)) => error,
        other => panic!("{other:?}"),
    }
}
