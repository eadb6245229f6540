//! A part of a file that is sent without being read into memory first.

use std::io;
use std::sync::Arc;

use rustix::fd::BorrowedFd;

/// A file that parts of answers are sent from.
pub trait FileSource: Send + Sync {
    /// Returns the file's descriptor if it has one, so that the kernel can send from it.
    fn as_fd(&self) -> Option<BorrowedFd<'_>>;
    /// Returns bytes from `position` on if the process has them in memory, so that they are sent without a copy.
    fn in_memory(&self, _position: u64) -> Option<&[u8]> {
        None
    }
    /// Returns whether the range can be read without waiting for the device, as far as can be told.
    fn is_cached(&self, position: u64, length: usize) -> bool;
    /// Makes the device begin to read the range, without waiting for it.
    fn prefetch(&self, position: u64, length: usize);
    /// Reads at a position, for small slices and for connections that cannot send from a descriptor.
    ///
    /// # Errors
    /// Those of the disk.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
}

/// A part of a file that is to be sent.
#[derive(Clone)]
pub struct FileSlice {
    /// The file.
    pub source: Arc<dyn FileSource>,
    /// Where the part begins, in bytes.
    pub position: u64,
    /// Its length in bytes.
    pub length: usize,
}

impl FileSlice {
    /// Returns whether it can be sent without waiting for the device.
    pub fn is_cached(&self) -> bool {
        self.source.is_cached(self.position, self.length)
    }

    /// Brings it into the page cache; waits for the device.
    ///
    /// # Errors
    /// Those of the device.
    pub fn warm(&self) -> io::Result<()> {
        /// No more than a kernel reads ahead at once.
        const STEP_BYTES: usize = 128 * 1024;
        let steps = (0..self.length)
            .step_by(STEP_BYTES)
            .map(|from| (from, STEP_BYTES.min(self.length - from)));

        // The device reads all steps at once. Waiting for the last byte of each avoids a copy.
        for (from, length) in steps.clone() {
            self.source.prefetch(self.position + from as u64, length);
        }
        for (from, length) in steps.clone() {
            self.source
                .read_at(&mut [0], self.position + (from + length - 1) as u64)?;
        }

        // A reader of a log continues behind this slice, so the device reads the next piece while
        // this one is sent.
        let end = self.position + self.length as u64;
        for (from, length) in steps {
            self.source.prefetch(end + from as u64, length);
        }
        Ok(())
    }
}
