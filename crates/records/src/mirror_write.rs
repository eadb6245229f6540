//! An exact mirror's write to a partition of its copy.
//!
//! Version 0 of the request MirrorWrite carries one for each partition. The bytes, big-endian:
//!
//! | Bytes | Field |
//! |---|---|
//! | 1 | action: 0 probe, 1 append, 2 truncate |
//! | 1 | codec of the rest, as in a batch's attributes |
//! | 4 | the mirror's epoch |
//! | 8 | the log end offset that the mirror expects |
//! | 8 | append: the source's log start offset; truncate: the new log end offset |
//! | rest | append: the source's batches |

use std::borrow::Cow;

use thiserror::Error;

use crate::codec::Inflater;
use crate::{BatchHeader, Codec, Compression};

const HEAD_BYTES: usize = 22;
const PROBE: u8 = 0;
const APPEND: u8 = 1;
const TRUNCATE: u8 = 2;
/// Fewer bytes than this are not worth compressing.
const COMPRESSED_BYTES_MIN: usize = 256;

/// A write of a mirror.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorWrite<'a> {
    /// The epoch of the topic's mirror state, as the mirror knows it.
    pub mirror_epoch: i32,
    /// The change to the log.
    pub action: MirrorAction<'a>,
}

/// A change to a copy. Each is answered with the log end offset, once that is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorAction<'a> {
    /// Changes nothing.
    Probe,
    /// Appends batches with the offsets that they have.
    Append {
        /// The append is refused unless the log ends here.
        end_offset: i64,
        /// Records below this offset are deleted.
        log_start_offset: i64,
        /// The batches; none if only the log start moves.
        batches: Cow<'a, [u8]>,
    },
    /// Removes the log's tail.
    Truncate {
        /// The truncation is refused unless the log ends here.
        end_offset: i64,
        /// The first offset to remove.
        offset: i64,
    },
}

/// Bytes that are no [`MirrorWrite`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("invalid write from an exact mirror: {0}")]
pub struct MirrorWriteError(String);

impl<'a> MirrorWrite<'a> {
    /// Returns the bytes. Batches are compressed with `codec` unless their producer has compressed them.
    pub fn encode(&self, codec: Codec) -> Vec<u8> {
        let (action, end_offset, offset, batches): (u8, i64, i64, &[u8]) = match &self.action {
            MirrorAction::Probe => (PROBE, -1, -1, &[]),
            MirrorAction::Append {
                end_offset,
                log_start_offset,
                batches,
            } => (APPEND, *end_offset, *log_start_offset, batches),
            MirrorAction::Truncate { end_offset, offset } => (TRUNCATE, *end_offset, *offset, &[]),
        };

        let is_plain =
            BatchHeader::parse(batches).is_ok_and(|first| first.attributes.compression_id() == 0);
        let codec = if is_plain && batches.len() >= COMPRESSED_BYTES_MIN {
            codec
        } else {
            Compression::None.into()
        };

        let mut bytes = Vec::with_capacity(HEAD_BYTES + batches.len());
        bytes.extend([action, codec.compression().id()]);
        bytes.extend(self.mirror_epoch.to_be_bytes());
        bytes.extend(end_offset.to_be_bytes());
        bytes.extend(offset.to_be_bytes());
        codec.compress(batches, &mut bytes);
        bytes
    }

    /// Returns whether the bytes ask for no change. Rights are checked by this before anything is
    /// inflated.
    pub fn is_probe(bytes: &[u8]) -> bool {
        bytes.first() == Some(&PROBE)
    }

    /// Returns whether [`decode`](Self::decode) has to inflate the bytes.
    pub fn is_compressed(bytes: &[u8]) -> bool {
        matches!(bytes, [APPEND, codec, ..] if *codec != Compression::None.id())
    }

    /// Reads a write whose batches inflate to at most `bytes_max`.
    pub fn decode(mut bytes: &'a [u8], bytes_max: usize) -> Result<Self, MirrorWriteError> {
        let [action, codec] = take(&mut bytes)?;
        let mirror_epoch = i32::from_be_bytes(take(&mut bytes)?);
        let end_offset = i64::from_be_bytes(take(&mut bytes)?);
        let offset = i64::from_be_bytes(take(&mut bytes)?);

        let action = match action {
            PROBE => MirrorAction::Probe,
            APPEND => {
                let batches = inflate(codec, bytes, bytes_max).map_err(MirrorWriteError)?;
                MirrorAction::Append {
                    end_offset,
                    log_start_offset: offset,
                    batches,
                }
            }
            TRUNCATE => MirrorAction::Truncate { end_offset, offset },
            _ => return Err(MirrorWriteError(format!("unknown action {action}"))),
        };
        Ok(Self {
            mirror_epoch,
            action,
        })
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], MirrorWriteError> {
    let (field, rest) = bytes
        .split_first_chunk()
        .ok_or_else(|| MirrorWriteError("it is truncated".into()))?;
    *bytes = rest;
    Ok(*field)
}

fn inflate(codec: u8, bytes: &[u8], bytes_max: usize) -> Result<Cow<'_, [u8]>, String> {
    let compression =
        Compression::from_id(codec).ok_or_else(|| format!("unknown codec {codec}"))?;
    if compression == Compression::None {
        return Ok(bytes.into());
    }

    let mut inflater = Inflater::new(compression, bytes, BatchHeader::MAGIC)?;
    let mut batches = Vec::new();
    while inflater.fill(&mut batches)? {
        if batches.len() > bytes_max {
            return Err(format!(
                "its batches decompress to more than {bytes_max} bytes"
            ));
        }
    }
    Ok(batches.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, NewRecord};

    fn append() -> MirrorWrite<'static> {
        let mut builder = BatchBuilder::new(7);
        builder.append(&NewRecord {
            value: Some(&[b'a'; 2000]),
            ..NewRecord::default()
        });
        let batches = builder.build().into();
        MirrorWrite {
            mirror_epoch: 3,
            action: MirrorAction::Append {
                end_offset: 7,
                log_start_offset: 2,
                batches,
            },
        }
    }

    #[test]
    fn batches_cross_the_link_compressed_and_arrive_unchanged() {
        for compression in Compression::ALL {
            let bytes = append().encode(compression.into());
            assert_eq!(bytes.len() < 1000, compression != Compression::None);
            assert_eq!(
                MirrorWrite::is_compressed(&bytes),
                compression != Compression::None
            );
            assert_eq!(MirrorWrite::decode(&bytes, 4000), Ok(append()));
            assert_eq!(
                MirrorWrite::decode(&bytes, 1000).is_err(),
                compression != Compression::None
            );
        }
    }

    #[test]
    fn a_damaged_head_is_refused_or_read_as_another_write() {
        let bytes = append().encode(Compression::Lz4.into());
        for at in 0..HEAD_BYTES {
            assert!(MirrorWrite::decode(&bytes[..at], 4000).is_err());
            for bit in 0..8 {
                let mut damaged = bytes.clone();
                damaged[at] ^= 1 << bit;
                assert_ne!(MirrorWrite::decode(&damaged, 4000), Ok(append()));
            }
        }
    }
}
