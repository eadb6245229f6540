//! Retention for the null broker: the experiment on what recycled segment files would save.
//!
//! A connection writes to a ring of files. The oldest is either removed and created anew, as a broker does
//! it, or overwritten in place. With a reader the ring takes a record's whole path: each batch is also sent
//! from its file, and full segments are synced. A recycled file has to be sent by copying; the test below
//! shows why.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// The size of a segment.
pub(crate) const SEGMENT_BYTES: usize = 32 << 20;
const SEGMENTS_KEPT: usize = 4;

/// The fate of a segment that retention no longer keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Expired {
    Removed,
    Recycled,
}

/// A ring of segment files.
pub(super) struct Segments {
    stem: PathBuf,
    expired: Expired,
    rolled: usize,
    /// The active segment, and the bytes written to it.
    active: Option<(File, usize)>,
    reader: Option<TcpStream>,
    copied: Vec<u8>,
}

impl Segments {
    pub(super) fn new(stem: PathBuf, expired: Expired, reader: Option<TcpStream>) -> Self {
        Self {
            stem,
            expired,
            rolled: 0,
            active: None,
            reader,
            copied: Vec::new(),
        }
    }

    pub(super) fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        let (mut file, written) = match self.active.take() {
            Some(active) if active.1 < SEGMENT_BYTES => active,
            Some((full, _)) if self.reader.is_some() => {
                (full.sync_data().and_then(|()| self.roll())?, 0)
            }
            _ => (self.roll()?, 0),
        };
        file.write_all(batch)?;
        self.send(&file, written as u64..(written + batch.len()) as u64)?;
        self.active = Some((file, written + batch.len()));
        Ok(())
    }

    fn send(&mut self, file: &File, mut range: Range<u64>) -> io::Result<()> {
        let Some(reader) = &mut self.reader else {
            return Ok(());
        };
        if self.expired == Expired::Recycled {
            self.copied.resize((range.end - range.start) as usize, 0);
            file.read_exact_at(&mut self.copied, range.start)?;
            return reader.write_all(&self.copied);
        }
        while let left @ 1.. = (range.end - range.start) as usize {
            rustix::fs::sendfile(&*reader, file, Some(&mut range.start), left)?;
        }
        Ok(())
    }

    fn roll(&mut self) -> io::Result<File> {
        let path = self
            .stem
            .with_extension((self.rolled % SEGMENTS_KEPT).to_string());
        if self.rolled >= SEGMENTS_KEPT && self.expired == Expired::Removed {
            fs::remove_file(&path)?;
        }
        self.rolled += 1;
        File::options()
            .create(true)
            .read(true)
            .write(true)
            .truncate(false)
            .open(path)
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// The sender has closed both the file and the socket, so it cannot know that the pages are still in use.
    #[test]
    fn recycling_changes_the_bytes_that_a_slow_reader_was_sent() -> io::Result<()> {
        for (expired, expected) in [(Expired::Removed, "old"), (Expired::Recycled, "new")] {
            let folder = tempfile::tempdir()?;
            let mut segments = Segments::new(folder.path().join("log"), expired, None);
            segments.roll()?.write_all("old".repeat(1000).as_bytes())?;
            let listener = TcpListener::bind("127.0.0.1:0")?;
            let reader = TcpStream::connect(listener.local_addr()?)?;
            rustix::fs::sendfile(
                listener.accept()?.0,
                File::open(folder.path().join("log.0"))?,
                None,
                3000,
            )?;
            for _ in 0..SEGMENTS_KEPT {
                segments.roll()?.write_all("new".repeat(1000).as_bytes())?;
            }
            assert_eq!(io::read_to_string(reader)?, expected.repeat(1000));
        }
        Ok(())
    }
}
