//! Reads a file in spite of its unreadable blocks.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::bounds::{SCAN_BYTES, SECTOR_BYTES, UNREADABLE_ATTEMPTS};
use crate::disk::File;
use crate::error::is_shortage;

/// A file that reads zeros where its disk returns an error. The checksums then show which batches that has hit.
#[derive(Debug)]
pub(crate) struct ZeroFillingFile<'a> {
    file: &'a dyn File,
    has_forgiven: AtomicBool,
}

impl<'a> ZeroFillingFile<'a> {
    pub(crate) fn new(file: &'a dyn File) -> Self {
        Self {
            file,
            has_forgiven: AtomicBool::new(false),
        }
    }

    /// Whether some bytes that were read are zeros in place of an error.
    pub(crate) fn has_forgiven(&self) -> bool {
        self.has_forgiven.load(Ordering::Relaxed)
    }
}

impl File for ZeroFillingFile<'_> {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        // A shortage of descriptors or memory says nothing about the file, so it is never turned into zeros.
        match self.file.read_at(buffer, position) {
            Err(error) if !is_shortage(&error) => {}
            read => return read,
        }

        // The caller goes on behind a short read, so only the first aligned block is tried again here.
        let length = buffer
            .len()
            .min(SCAN_BYTES - (position % SCAN_BYTES as u64) as usize);
        let block = &mut buffer[..length];
        for _ in 0..UNREADABLE_ATTEMPTS {
            match self.file.read_at(block, position) {
                Err(error) if !is_shortage(&error) => {}
                read => return read,
            }
        }

        // Some disks can still read the other sectors of the block.
        let mut done = 0;
        while done < length {
            let at = position + done as u64;
            let count = (SECTOR_BYTES - at as usize % SECTOR_BYTES).min(length - done);
            let sector = &mut block[done..][..count];
            match self.file.read_at(sector, at) {
                Ok(read) if read < count => return Ok(done + read),
                Ok(_) => {}
                Err(error) if is_shortage(&error) => return Err(error),
                Err(_) => {
                    // A survey of the segment reads this flag, to tell these zeros from those that the file has.
                    self.has_forgiven.store(true, Ordering::Relaxed);
                    sector.fill(0);
                }
            }
            done += count;
        }
        Ok(length)
    }

    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.file.write_vectored_at(parts, position)
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.file.set_size(size)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
