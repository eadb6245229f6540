//! Stops records before they fill a disk. The rest of its space is for the work that frees it, and for the brokers'
//! own topics and transaction markers, which are never stopped here.

use std::io;
use std::sync::Arc;

use klamm_log::StorageError;
use klamm_replica::tier::METADATA_TOPIC;

use super::Partition;
use crate::condition::room::Writer;
use crate::internal_topics::is_internal;

/// Checks the free space of a partition's disk before an append.
#[derive(Clone, Copy)]
pub(super) struct DiskSpace<'a> {
    pub(super) partition: &'a Partition,
}

impl DiskSpace<'_> {
    /// Admits a batch of this size, or returns an error of the kind that a full disk causes.
    pub(super) fn admit(&self, writer: Writer, bytes: usize) -> Result<(), StorageError> {
        let partition = self.partition;
        let free_bytes_min = partition.settings().free_bytes_min;
        let topic = &**partition.topic();
        if free_bytes_min == 0 || is_internal(topic) || topic == METADATA_TOPIC {
            return Ok(());
        }

        let bytes = bytes as u64;
        let needed_bytes = |total_bytes| writer.needed_bytes(total_bytes, free_bytes_min, bytes);
        let log = partition.log();
        let taken = log.writer().take_space(bytes, needed_bytes);
        taken.map_err(|space| {
            let reason = format!(
                "the disk is nearly full: {} KiB are free, and {} KiB are needed (klamm.disk.free.bytes.min)",
                space.usable_bytes >> 10,
                needed_bytes(space.total_bytes).div_ceil(1 << 10)
            );
            StorageError {
                operation: "append to",
                path: log.dir(),
                source: Arc::new(io::Error::new(io::ErrorKind::StorageFull, reason)),
            }
        })
    }

    /// The same for batches that are copied from another log. They pass if they are all transaction markers.
    pub(super) fn admit_copies(&self, writer: Writer, batches: &[u8]) -> Result<(), StorageError> {
        let are_markers = klamm_records::batches(batches)
            .all(|batch| batch.is_ok_and(|batch| batch.header().attributes.is_control()));
        if are_markers {
            return Ok(());
        }
        self.admit(writer, batches.len())
    }
}
