//! Batches on their way from an object to a leader. A buffer has room for the head of a write in front, so the
//! bytes are sent from where they were read.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::{Deref, Range};

use klamm_records::{Compression, MirrorAction, MirrorWrite};

/// The size of a [`MirrorWrite`] without batches. Another size would only cost a move of the bytes.
const ROOM: usize = 22;

pub(super) struct Batches(Vec<u8>);

impl Batches {
    pub(super) fn with_capacity(bytes: usize) -> Self {
        let mut buffer = Vec::with_capacity(ROOM + bytes);
        buffer.resize(ROOM, 0);
        Self(buffer)
    }

    pub(super) fn copied(bytes: &[u8]) -> Self {
        let mut batches = Self::with_capacity(bytes.len());
        batches.append(bytes);
        batches
    }

    /// Appends a part of a file, or less if the file ends before.
    pub(super) fn read(&mut self, mut file: &File, part: &Range<u64>) -> io::Result<()> {
        file.seek(SeekFrom::Start(part.start))?;
        file.take(part.end - part.start).read_to_end(&mut self.0).map(drop)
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
    pub(super) fn into_write(mut self, mirror_epoch: i32, end_offset: i64, log_start_offset: i64) -> Vec<u8> {
        let action = MirrorAction::Append { end_offset, log_start_offset, batches: Vec::new().into() };
        self.0.splice(..ROOM, MirrorWrite { mirror_epoch, action }.encode(Compression::None.into()));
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
    use super::*;

    #[test]
    fn a_write_is_that_of_a_mirror_and_its_head_fits_the_room() {
        let mut batches = Batches::copied(b"abcdef");
        batches.keep(1..4);
        batches.append(b"Z");
        batches.prepend(b"XY".to_vec());
        let action = MirrorAction::Append { end_offset: 7, log_start_offset: 2, batches: b"XYbcdZ".into() };
        let expected = MirrorWrite { mirror_epoch: 3, action }.encode(Compression::None.into());
        assert_eq!(expected.len(), ROOM + batches.len());
        assert_eq!(batches.into_write(3, 7, 2), expected);
    }
}
