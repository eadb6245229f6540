//! Offset syncs, checkpoints and heartbeats, byte for byte as MirrorMaker writes them.

use klamm_client::TopicPartition;
use klamm_protocol::{DecodeError, Reader};

const VERSION: i16 = 0;

/// An offset on the source, and the corresponding offset on the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetPair {
    /// The offset on the source.
    pub upstream: i64,
    /// The offset on the target.
    pub downstream: i64,
}

/// The offsets of one record and of its copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetSync {
    /// The partition on the source.
    pub partition: TopicPartition,
    /// The two offsets.
    pub offsets: OffsetPair,
}

/// A group's committed offset, and its translation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint {
    /// The group.
    pub group: String,
    /// The partition on the target.
    pub partition: TopicPartition,
    /// The two offsets.
    pub offsets: OffsetPair,
    /// The text that the group committed with its offset.
    pub metadata: String,
}

/// A sign that a flow's worker could write to its target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    /// The source cluster's alias.
    pub source: String,
    /// The target cluster's alias.
    pub target: String,
    /// Milliseconds since 1970.
    pub timestamp_ms: i64,
}

/// Why a record cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum MalformedRecord {
    /// A field is cut off or invalid.
    #[error(transparent)]
    Field(#[from] DecodeError),
    /// A later MirrorMaker wrote it.
    #[error("version {0} is unknown")]
    Version(i16),
}

impl OffsetSync {
    /// Returns the key and the value.
    pub fn encode(&self) -> (Vec<u8>, Vec<u8>) {
        (partition(&self.partition), pair(self.offsets))
    }

    /// Reads a key and a value.
    pub fn decode(key: &[u8], value: &[u8]) -> Result<Self, MalformedRecord> {
        Ok(Self {
            partition: read_partition(&mut Reader::new(key))?,
            offsets: read_pair(&mut Reader::new(value))?,
        })
    }
}

impl Checkpoint {
    /// Returns the key and the value.
    pub fn encode(&self) -> (Vec<u8>, Vec<u8>) {
        let value = [
            VERSION.to_be_bytes().into(),
            pair(self.offsets),
            string(&self.metadata),
        ];
        (
            [string(&self.group), partition(&self.partition)].concat(),
            value.concat(),
        )
    }

    /// Reads a key and a value.
    pub fn decode(key: &[u8], value: &[u8]) -> Result<Self, MalformedRecord> {
        let mut key = Reader::new(key);
        let mut value = versioned(value)?;
        Ok(Self {
            group: key.string(false)?.into(),
            partition: read_partition(&mut key)?,
            offsets: read_pair(&mut value)?,
            metadata: value.string(false)?.into(),
        })
    }
}

impl Heartbeat {
    /// Returns the key and the value.
    pub fn encode(&self) -> (Vec<u8>, Vec<u8>) {
        let value = [&VERSION.to_be_bytes()[..], &self.timestamp_ms.to_be_bytes()].concat();
        ([string(&self.source), string(&self.target)].concat(), value)
    }

    /// Reads a key and a value.
    pub fn decode(key: &[u8], value: &[u8]) -> Result<Self, MalformedRecord> {
        let mut key = Reader::new(key);
        Ok(Self {
            source: key.string(false)?.into(),
            target: key.string(false)?.into(),
            timestamp_ms: versioned(value)?.i64()?,
        })
    }
}

/// Encodes a text with a length of 16 bits. Brokers return no longer texts.
fn string(text: &str) -> Vec<u8> {
    let text = &text[..text.floor_char_boundary(i16::MAX as usize)];
    [&(text.len() as i16).to_be_bytes(), text.as_bytes()].concat()
}

fn partition(partition: &TopicPartition) -> Vec<u8> {
    [
        string(&partition.topic),
        partition.partition.to_be_bytes().into(),
    ]
    .concat()
}

fn pair(offsets: OffsetPair) -> Vec<u8> {
    [
        offsets.upstream.to_be_bytes(),
        offsets.downstream.to_be_bytes(),
    ]
    .concat()
}

fn read_partition(reader: &mut Reader<'_>) -> Result<TopicPartition, DecodeError> {
    Ok(TopicPartition::new(reader.string(false)?, reader.i32()?))
}

fn read_pair(reader: &mut Reader<'_>) -> Result<OffsetPair, DecodeError> {
    Ok(OffsetPair {
        upstream: reader.i64()?,
        downstream: reader.i64()?,
    })
}

fn versioned(value: &[u8]) -> Result<Reader<'_>, MalformedRecord> {
    let mut reader = Reader::new(value);
    match reader.i16()? {
        VERSION => Ok(reader),
        other => Err(MalformedRecord::Version(other)),
    }
}
