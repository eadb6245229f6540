//! Turns batches of the metadata log into images worth publishing.
//!
//! Metadata transactions (KIP-868) may span batches: their records show only once the transaction ends, and
//! not at all when it is aborted.

use klamm_protocol::metadata_record::MetadataRecord;

use crate::delta::MetadataDelta;
use crate::image::{ApplyError, MetadataImage, Provenance};
use crate::partition_update::record_runs;

/// An image and what changed since the one published before it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Published {
    /// The new image.
    pub image: MetadataImage,
    /// What differs from the image before.
    pub delta: MetadataDelta,
}

/// Replays committed batches in the order of the log.
#[derive(Clone, Debug, Default)]
pub struct MetadataLoader {
    /// Everything outside the open transaction, with the delta since the last publication.
    base: Published,
    /// `base` and the records of the open transaction.
    transaction: Option<Published>,
}

impl MetadataLoader {
    /// Returns a loader that continues from an image, such as a snapshot's.
    pub fn new(image: MetadataImage) -> Self {
        Self {
            base: Published {
                image,
                delta: MetadataDelta::default(),
            },
            transaction: None,
        }
    }

    /// Returns the image last published.
    pub fn image(&self) -> &MetadataImage {
        &self.base.image
    }

    /// Whether a transaction has begun and not ended.
    pub fn in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Applies one batch. `provenance` is that of its last record. For a batch of control records,
    /// `records` is empty. Returns `None` while an open transaction hides the result. After an
    /// error the loader is unchanged.
    pub fn apply(
        &mut self,
        records: &[MetadataRecord<'_>],
        provenance: Provenance,
    ) -> Result<Option<Published>, ApplyError> {
        // The records are replayed on a copy, so that an error leaves the loader unchanged.
        let mut next = self.clone();
        for run in record_runs(records) {
            next.replay(run)?;
        }
        *self = next;

        if self.in_transaction() {
            return Ok(None);
        }
        self.base.image.provenance = provenance;
        let delta = std::mem::take(&mut self.base.delta);
        Ok(Some(Published {
            image: self.base.image.clone(),
            delta,
        }))
    }

    fn replay(&mut self, run: &[MetadataRecord<'_>]) -> Result<(), ApplyError> {
        match run[0] {
            MetadataRecord::BeginTransaction(_) if self.in_transaction() => {
                return Err(ApplyError::Transaction(
                    "a metadata transaction begins inside another one",
                ));
            }
            MetadataRecord::BeginTransaction(_) => self.transaction = Some(self.base.clone()),
            MetadataRecord::EndTransaction(_) => {
                let ended = self.transaction.take();
                self.base = ended.ok_or(ApplyError::Transaction(
                    "found the end of a metadata transaction that was never started",
                ))?;
            }
            MetadataRecord::AbortTransaction(_) => {
                let aborted = self.transaction.take();
                aborted.ok_or(ApplyError::Transaction(
                    "found the abort of a metadata transaction that was never started",
                ))?;
            }
            _ => {
                let Published { image, delta } =
                    self.transaction.as_mut().unwrap_or(&mut self.base);
                image.replay_all(run, delta)?;
            }
        }
        Ok(())
    }
}
