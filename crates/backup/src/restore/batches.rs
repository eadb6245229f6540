//! Batches on their way from an object to a leader. A buffer has room for the head of a write in front, so the
//! bytes are sent from where they were read.

use std::io::{self, Read, Take};
use std::ops::{Deref, Range};

use klamm_records::{BatchHeader, Compression, MirrorAction, MirrorWrite};

use crate::limits::WRITE_BYTES;

/// The size of a [`MirrorWrite`] without batches. Another size would only cost a move of the bytes.
const ROOM: usize = 22;
/// A buffer grows by an eighth more than it needs, so that the rest of a last batch seldom moves it.
const SPARE_SHARE: usize = 8;

pub(super) struct Batches(Vec<u8>);

impl Batches {
    /// Returns the bytes of `source` in parts of whole batches, each of which ends with the batch that brings it to
    /// [`WRITE_BYTES`]. Nothing is checked here: damaged lengths only move the cuts.
    pub(super) fn parts(mut source: Take<impl Read>) -> impl Iterator<Item = io::Result<Self>> {
        std::iter::from_fn(move || {
            Self::part(&mut source)
                .map(|part| (!part.is_empty()).then_some(part))
                .transpose()
        })
    }

    fn part(source: &mut Take<impl Read>) -> io::Result<Self> {
        let mut part = Self(vec![0; ROOM]);
        let mut end = 0;
        while end < WRITE_BYTES {
            part.read_up_to(end + BatchHeader::LOG_OVERHEAD, source)?;
            let Some(length) = part
                .get(end + size_of::<i64>()..)
                .and_then(<[u8]>::first_chunk)
            else {
                break;
            };
            end = (end + BatchHeader::LOG_OVERHEAD)
                .saturating_add(u32::from_be_bytes(*length) as usize);
            part.read_up_to(end.max(WRITE_BYTES), source)?;
        }
        Ok(part)
    }

    /// Reads until this has `size` bytes, or `source` ends.
    fn read_up_to(&mut self, size: usize, source: &mut Take<impl Read>) -> io::Result<()> {
        let left = source.limit() as usize;
        let missing = size.saturating_sub(self.len()).min(left);
        if missing > self.0.capacity() - self.0.len() {
            self.0
                .reserve_exact(missing.saturating_add(missing / SPARE_SHARE).min(left));
        }
        source
            .take(missing as u64)
            .read_to_end(&mut self.0)
            .map(drop)
    }

    pub(super) fn keep(&mut self, part: Range<usize>) {
        self.0.truncate(ROOM + part.end);
        self.0.drain(ROOM..ROOM + part.start);
    }

    pub(super) fn append(&mut self, bytes: &[u8]) {
        self.0.reserve_exact(bytes.len());
        self.0.extend_from_slice(bytes);
    }

    pub(super) fn prepend(&mut self, bytes: Vec<u8>) {
        self.0.reserve_exact(bytes.len());
        self.0.splice(ROOM..ROOM, bytes);
    }

    /// Returns the encoded append of these batches.
    pub(super) fn into_write(
        mut self,
        mirror_epoch: i32,
        end_offset: i64,
        log_start_offset: i64,
    ) -> Vec<u8> {
        let action = MirrorAction::Append {
            end_offset,
            log_start_offset,
            batches: Vec::new().into(),
        };
        let head = MirrorWrite {
            mirror_epoch,
            action,
        };
        self.0.splice(..ROOM, head.encode(Compression::None.into()));
        self.0
    }
}

impl Deref for Batches {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0[ROOM..]
    }
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::*;

    fn parts(bytes: &[u8]) -> Vec<Batches> {
        Batches::parts(bytes.take(bytes.len() as u64))
            .collect::<io::Result<_>>()
            .unwrap()
    }

    fn batch(size: usize) -> Vec<u8> {
        let length = (size - BatchHeader::LOG_OVERHEAD) as u32;
        [
            &[7; 8][..],
            &length.to_be_bytes(),
            &vec![9; length as usize],
        ]
        .concat()
    }

    #[test]
    fn a_part_ends_with_the_batch_that_fills_it() {
        let full = WRITE_BYTES;
        let cases: [(&[usize], &[usize]); 5] = [
            (&[], &[]),
            (&[full, 70], &[full, 70]),
            (&[70, 3 * full, 3 * full], &[3 * full + 70, 3 * full]),
            // The first read ends within the length of the second batch.
            (&[full - 10, 70, 80, 90], &[full + 60, 170]),
            (&[full / 2, full / 2, full / 2], &[full, full / 2]),
        ];
        for (sizes, expected) in cases {
            let bytes = sizes
                .iter()
                .map(|size| batch(*size))
                .collect::<Vec<_>>()
                .concat();
            assert_eq!(
                parts(&bytes)
                    .iter()
                    .map(|part| part.len())
                    .collect::<Vec<_>>(),
                expected
            );
        }
    }

    #[test]
    fn damaged_lengths_lose_no_byte_and_take_no_more_memory() {
        let whole = [batch(WRITE_BYTES - 5), batch(70), batch(WRITE_BYTES)].concat();
        let mut random = Random::new(1);
        for _ in 0..100 {
            let mut bytes = whole[..whole.len() - random.index(100)].to_vec();
            let head = [0, WRITE_BYTES - 5, WRITE_BYTES + 65][random.index(3)];
            bytes[head + 8 + random.index(4)] = random.below(256) as u8;
            let parts = parts(&bytes);
            assert!(
                parts
                    .iter()
                    .all(|part| part.0.capacity() <= ROOM + bytes.len())
            );
            assert!(
                parts
                    .iter()
                    .map(|part| &**part)
                    .collect::<Vec<_>>()
                    .concat()
                    == bytes
            );
        }
    }

    #[test]
    fn a_write_is_that_of_a_mirror_and_its_head_fits_the_room() {
        let mut batches = parts(b"abcdef").remove(0);
        batches.keep(1..4);
        batches.append(b"Z");
        batches.prepend(b"XY".to_vec());
        let action = MirrorAction::Append {
            end_offset: 7,
            log_start_offset: 2,
            batches: b"XYbcdZ".into(),
        };
        let expected = MirrorWrite {
            mirror_epoch: 3,
            action,
        }
        .encode(Compression::None.into());
        assert_eq!(expected.len(), ROOM + batches.len());
        assert_eq!(batches.into_write(3, 7, 2), expected);
    }
}
