//! Finds the intact batches of a file, also those behind damaged or unreadable bytes.

use std::io;

use klamm_log::bounds::SECTOR_BYTES;
use klamm_log::disk::{self, File};
use klamm_records::{Batch, BatchError, BatchHeader};

use super::is_evidence;
use crate::limits::METADATA_SCAN_BYTES;

/// A part of a file.
pub(super) enum Piece<'b> {
    /// A batch with the right CRC. That does not cover its offset and its epoch.
    Batch(Batch<'b>),
    /// Describes the damage up to the next intact batch.
    Damage(String),
}

/// Shows `visit` the pieces of a file in their order.
///
/// # Errors
/// Only those that say nothing about the file.
pub(super) fn scan(file: &dyn File, mut visit: impl FnMut(Piece<'_>)) -> io::Result<()> {
    let mut window = Window {
        file,
        size: file.size()?,
        start: 0,
        bytes: Vec::new(),
        unreadable: None,
    };
    let mut position = 0;
    let mut is_searching = false;

    while position < window.size {
        match window.batch_at(position, is_searching)? {
            Ok(batch) => {
                position += batch.bytes().len() as u64;
                is_searching = false;
                visit(Piece::Batch(batch));
            }
            Err(error) => {
                // A damaged length cannot be trusted, so the next batch is searched byte by byte. The stretch is
                // reported once, with a read error as its cause if there was one.
                if !is_searching {
                    let what = match window.unreadable.take() {
                        Some(what) => what,
                        None => format!("the batch at byte {position} is damaged: {error}"),
                    };
                    visit(Piece::Damage(what));
                }
                position += 1;
                is_searching = true;
            }
        }
    }

    // A batch passes its CRC if its unreadable bytes were zeros anyway. The read error is still damage.
    if let Some(what) = window.unreadable {
        visit(Piece::Damage(what));
    }
    Ok(())
}

/// The part of a file that is in memory. Unreadable bytes are zeros in it.
struct Window<'f> {
    file: &'f dyn File,
    size: u64,
    start: u64,
    bytes: Vec<u8>,
    /// The first read error that has not been reported yet.
    unreadable: Option<String>,
}

impl Window<'_> {
    fn batch_at(
        &mut self,
        position: u64,
        is_searching: bool,
    ) -> io::Result<Result<Batch<'_>, BatchError>> {
        let header = match BatchHeader::parse(self.at(position, BatchHeader::SIZE)?) {
            Ok(header) => header,
            Err(error) => return Ok(Err(error)),
        };

        // Bytes that only look like a header would each cost a CRC. No metadata batch has a producer.
        let available = (self.size - position) as usize;
        if header.size() > available || is_searching && header.producer_id != -1 {
            let needed = header.size();
            return Ok(Err(BatchError::Truncated { needed, available }));
        }

        let batch = Batch::parse(self.at(position, header.size())?);
        Ok(batch.and_then(|batch| batch.check_crc().map(|()| batch)))
    }

    /// Returns `length` bytes from `position` on, or fewer at the end of the file.
    fn at(&mut self, position: u64, length: usize) -> io::Result<&[u8]> {
        let left = (self.size - position) as usize;
        let length = length.min(left);
        if position + length as u64 > self.start + self.bytes.len() as u64 {
            self.load(position, length.max(METADATA_SCAN_BYTES).min(left))?;
        }
        Ok(&self.bytes[(position - self.start) as usize..][..length])
    }

    fn load(&mut self, start: u64, length: usize) -> io::Result<()> {
        self.start = start;
        self.bytes.clear();
        self.bytes.resize(length, 0);
        match disk::read_up_to_at(self.file, &mut self.bytes, start) {
            Ok(_) => return Ok(()),
            Err(error) if !is_evidence(&error) => return Err(error),
            Err(_) => {}
        }

        let mut done = 0;
        while done < length {
            let position = start + done as u64;
            let count = (SECTOR_BYTES - position as usize % SECTOR_BYTES).min(length - done);
            let sector = &mut self.bytes[done..done + count];
            match disk::read_up_to_at(self.file, sector, position) {
                Ok(_) => {}
                Err(error) if !is_evidence(&error) => return Err(error),
                Err(error) => {
                    sector.fill(0);
                    self.unreadable
                        .get_or_insert_with(|| format!("byte {position} cannot be read: {error}"));
                }
            }
            done += count;
        }
        Ok(())
    }
}
