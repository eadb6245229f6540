//! The process's one budget of memory for decompressing users' batches.
//!
//! A batch of a few kilobytes can hold a gigabyte. Any thread may decompress a few megabytes, and only one at a time
//! more. That bounds the memory of records, and that of the codec's window where they are only streamed.

use klamm_records::{DecompressLimits, RecordError};
use parking_lot::Mutex;

use crate::bounds::UNPACKED_FREELY_BYTES_MAX;

static LARGE_BATCH: Mutex<()> = Mutex::new(());

/// Runs `read`, which decompresses one batch within the limits that it is given. If the batch is large, it is run
/// again once no other large batch is being read. A thread that serves connections must not call this.
///
/// # Errors
/// Returns the errors of `read`.
pub fn unpack<T>(
    mut read: impl FnMut(DecompressLimits) -> Result<T, RecordError>,
) -> Result<T, RecordError> {
    let small = DecompressLimits {
        batch_bytes_max: UNPACKED_FREELY_BYTES_MAX,
        ..DecompressLimits::default()
    };
    match read(small) {
        Err(RecordError::BatchTooLarge { .. }) => {
            let _turn = LARGE_BATCH.lock();
            read(DecompressLimits::default())
        }
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use klamm_records::{Batch, BatchBuilder, Compression, NewRecord};

    use super::*;

    /// Returns, for each attempt to read a record of this size, whether it had the full limits and the turn.
    fn attempts(value_bytes: usize) -> Vec<bool> {
        let mut builder = BatchBuilder::new(0).codec(Compression::Zstd);
        builder.append(&NewRecord {
            value: Some(&vec![0; value_bytes]),
            ..NewRecord::default()
        });
        let bytes = builder.build();
        let batch = Batch::parse(&bytes).unwrap();

        let mut attempts = Vec::new();
        let body = unpack(|limits| {
            attempts.push(limits == DecompressLimits::default() && LARGE_BATCH.is_locked());
            batch.decompress(limits)
        });
        assert!(body.unwrap().len() > value_bytes);
        attempts
    }

    #[test]
    fn only_a_large_batch_takes_the_turn() {
        assert_eq!(attempts(1000), [false]);
        assert_eq!(attempts(UNPACKED_FREELY_BYTES_MAX), [false, true]);
    }
}
