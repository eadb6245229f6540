//! The bytes of a producer snapshot: an int16 version and a ProducerSnapshot, whose first field is the CRC-32C of
//! what follows it.

use klamm_protocol::messages::producer_snapshot::{ProducerEntry, ProducerSnapshot};
use klamm_protocol::{Decode, DecodeError, Encode, Reader, Writer};

const VERSION: i16 = 1;
/// The position of the CRC, behind the version.
const CRC_AT: usize = 2;
/// The position of the first byte that the CRC covers.
const COVERED_AT: usize = 6;

/// Why bytes are no producer snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The bytes end early, or hold an impossible length.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    /// The file has another version.
    #[error("version {VERSION} expected, found {0}")]
    Version(i16),
    /// The bytes have changed since they were written.
    #[error("stored CRC {stored:08x}, computed {computed:08x}")]
    Crc {
        /// The CRC in the file.
        stored: u32,
        /// The CRC of the file's bytes.
        computed: u32,
    },
}

/// Returns the content of a snapshot file with these entries.
pub fn encode(producer_entries: Vec<ProducerEntry>) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.i16(VERSION);
    ProducerSnapshot {
        crc: 0,
        producer_entries,
    }
    .encode(&mut writer, VERSION)
    .expect("a snapshot holds numbers only, which can always be written");

    let mut bytes = writer.into_bytes();
    let crc = crc32c::crc32c(&bytes[COVERED_AT..]);
    bytes[CRC_AT..COVERED_AT].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Returns the entries of a snapshot file, once its CRC is checked.
pub fn decode(bytes: &[u8]) -> Result<Vec<ProducerEntry>, SnapshotError> {
    let mut reader = Reader::stored(bytes);
    let version = reader.i16()?;
    if version != VERSION {
        return Err(SnapshotError::Version(version));
    }

    let snapshot = ProducerSnapshot::decode(&mut reader, version)?;
    let computed = crc32c::crc32c(&bytes[COVERED_AT..]);
    if snapshot.crc != computed {
        return Err(SnapshotError::Crc {
            stored: snapshot.crc,
            computed,
        });
    }
    Ok(snapshot.producer_entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_may_have_more_producers_than_a_request_has_elements() {
        let count = klamm_protocol::REQUEST_ELEMENTS_MAX + 1;
        let bytes = encode(vec![ProducerEntry::default(); count]);
        assert_eq!(decode(&bytes).unwrap().len(), count);
    }
}
