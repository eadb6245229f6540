//! A catalog says which offsets lie in which objects. The names of the fields are a stored format.

use std::ops::Range;

use klamm_records::{BatchError, BatchHeader, any_batches};
use serde::{Deserialize, Serialize};

use crate::Error;

/// A manifest's entry for a catalog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CatalogRef {
    pub(crate) key: String,
    /// The CRC-32C of the object.
    pub(crate) crc: u32,
    /// How often it was merged.
    pub(crate) level: u8,
    pub(crate) extents: usize,
    pub(crate) pack_bytes: u64,
}

/// The extents of each log are in the order of their offsets, also from one catalog to the next.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    pub(crate) packs: Vec<Pack>,
}

/// An object that consists of its extents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pack {
    pub(crate) key: String,
    pub(crate) extents: Vec<Extent>,
    /// When retention first found records in it that the cluster no longer has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outdated_ms: Option<i64>,
}

/// Whole batches of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extent {
    pub(crate) log: u64,
    /// The offsets that it stands for, with those that compaction had removed.
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) bytes: u32,
    /// See [`checksum`].
    pub(crate) crc: u32,
    /// The oldest timestamp that a batch begins with.
    pub(crate) oldest_ms: i64,
    /// The newest timestamp; 0 in a catalog of 75f4ba5.
    #[serde(default)]
    pub(crate) newest_ms: i64,
}

impl Pack {
    pub(crate) fn bytes(&self) -> u64 {
        self.extents
            .iter()
            .map(|extent| u64::from(extent.bytes))
            .sum()
    }

    /// Returns each extent with its position in the object.
    pub(crate) fn positions(&self) -> impl Iterator<Item = (Extent, Range<u64>)> {
        self.extents.iter().scan(0, |position, extent| {
            let start = std::mem::replace(position, *position + u64::from(extent.bytes));
            Some((*extent, start..*position))
        })
    }
}

impl Extent {
    pub(crate) fn overlaps(&self, offsets: &Range<i64>) -> bool {
        self.start.max(offsets.start) < self.end.min(offsets.end)
    }

    pub(crate) fn check(&self, key: &str, bytes: &[u8]) -> Result<(), Error> {
        self.compare(key, checksum(bytes))
    }

    /// Fails unless `found` is the [`checksum`] of this extent.
    pub(crate) fn compare(&self, key: &str, found: Result<u32, BatchError>) -> Result<(), Error> {
        let fault = match found {
            Ok(crc) if crc == self.crc => return Ok(()),
            Ok(_) => "the checksum of the batches' offsets does not match".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(Error::damaged(
            key,
            format!(
                "has unexpected data for offsets {} to {}: {fault}",
                self.start,
                self.end - 1
            ),
        ))
    }
}

/// Checks each batch's own CRC, and returns the CRC-32C of the first 21 bytes of all batches. Those hold that
/// CRC and the fields that it leaves out, so one pass covers every byte.
pub(crate) fn checksum(bytes: &[u8]) -> Result<u32, BatchError> {
    checksum_after(0, bytes)
}

/// Continues the [`checksum`] of earlier batches.
pub(crate) fn checksum_after(mut crc: u32, bytes: &[u8]) -> Result<u32, BatchError> {
    let mut checked = 0;
    for batch in any_batches(bytes) {
        let batch = batch?;
        batch.check_crc()?;
        let head = batch.bytes().len().min(BatchHeader::ATTRIBUTES_AT);
        crc = crc32c::crc32c_append(crc, &batch.bytes()[..head]);
        checked += batch.bytes().len();
    }

    match bytes.len() - checked {
        0 => Ok(crc),
        available => Err(BatchError::Truncated {
            needed: available + 1,
            available,
        }),
    }
}

#[cfg(test)]
mod tests {
    use klamm_records::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn every_changed_bit_and_every_cut_of_an_extent_is_noticed() {
        let batch = |offset| {
            let mut builder = BatchBuilder::new(offset);
            builder.append(&NewRecord {
                value: Some(b"value"),
                ..NewRecord::default()
            });
            builder.build()
        };
        let bytes = [batch(0), batch(1)].concat();
        let crc = checksum(&bytes).unwrap();
        let extent = Extent {
            log: 1,
            start: 0,
            end: 2,
            bytes: bytes.len() as u32,
            crc,
            oldest_ms: 0,
            newest_ms: 0,
        };
        extent.check("key", &bytes).unwrap();
        for at in 0..bytes.len() {
            assert!(extent.check("key", &bytes[..at]).is_err(), "cut at {at}");
            for bit in 0..8 {
                let mut damaged = bytes.clone();
                damaged[at] ^= 1 << bit;
                assert!(
                    extent.check("key", &damaged).is_err(),
                    "bit {bit} of byte {at}"
                );
            }
        }
    }
}
