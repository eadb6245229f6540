//! The open files of a process: a bounded number, and fewer when descriptors run out.
//!
//! When more than the limit are open, the ones longest unused are closed (second chance: a file that was used
//! since it was last looked at goes to the back of the queue once). A failed write of a closed file is reported
//! only by a sync of its volume, so the file's next flush includes one. Kernels before 5.8 do not report it at
//! all; there a written file is synced before it is closed.
//!
//! Below the limit, [`OpenFiles::close_unused`] closes synced files that nobody uses any more. So the number of
//! open files follows the partitions and their readers, and not the segments that retention keeps.
//!
//! [`SparingDisk`] meets "too many open files" by closing some and trying again, so that connections or other
//! programs that take all descriptors do not look like a broken disk.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::disk::{Access, Disk, Entry, File, Lock, Metadata, Space};
use crate::error::{StorageError, is_shortage};
use crate::files::SegmentFile;
use crate::files::tails::Tails;
use crate::volume::Volume;

/// Files that are closed at once when the system has no descriptor left.
const CLOSED_AT_ONCE: usize = 32;

/// The open files of all partitions of a process.
#[derive(Debug)]
pub struct OpenFiles {
    limit: usize,
    queue: Mutex<VecDeque<Weak<SegmentFile>>>,
    volumes: Mutex<Vec<Arc<Volume>>>,
    tails: Arc<Tails>,
    has_warned: AtomicBool,
    /// The syncs that have failed when files were closed. No caller was there to take the error.
    failed_syncs: Mutex<Vec<StorageError>>,
}

impl OpenFiles {
    /// Keeps about `limit` files open.
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self {
            limit: limit.max(1),
            queue: Mutex::default(),
            volumes: Mutex::default(),
            tails: Arc::default(),
            has_warned: AtomicBool::new(false),
            failed_syncs: Mutex::default(),
        })
    }

    pub(crate) fn note_failed_sync(&self, error: StorageError) {
        self.failed_syncs.lock().push(error);
    }

    pub(crate) fn take_failed_syncs(&self) -> Vec<StorageError> {
        std::mem::take(&mut *self.failed_syncs.lock())
    }

    /// How many files are open, without those that only a reader still holds.
    pub fn count(&self) -> usize {
        self.queue
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|file| file.is_open())
            .count()
    }

    /// Closes the files that were not used since the last call. A file with unsynced writes stays open, because
    /// closing it would add a sync of the whole volume to its next flush.
    pub fn close_unused(&self) {
        let count = self.queue.lock().len();
        // The lock is taken for one file at a time, so that an append that opens a file does not wait.
        for _ in 0..count {
            let Some(oldest) = self.queue.lock().pop_front() else {
                return;
            };
            let Some(file) = oldest.upgrade().filter(|file| file.is_open()) else {
                continue;
            };
            if file.take_used() || file.is_written() {
                self.queue.lock().push_back(oldest);
            } else {
                file.retire();
            }
        }
    }

    pub(crate) fn tails(&self) -> &Arc<Tails> {
        &self.tails
    }

    /// Returns the volume of a log directory.
    pub(crate) fn volume(&self, disk: &dyn Disk, directory: &Path) -> Arc<Volume> {
        let mut volumes = self.volumes.lock();
        if let Some(known) = volumes.iter().find(|volume| volume.path() == directory) {
            return Arc::clone(known);
        }
        let volume = Arc::new(Volume::new(disk, directory));
        volumes.push(Arc::clone(&volume));
        volume
    }

    pub(crate) fn admit(&self, file: &Arc<SegmentFile>) {
        enqueue(&mut self.queue.lock(), Arc::downgrade(file));
        self.close_beyond(self.limit);
    }

    /// Closes some of the files that were unused for longest. Returns whether there were any.
    fn close_some(&self) -> bool {
        loop {
            let count = self.queue.lock().len();
            if count == 0 {
                return false;
            }
            // Some in the queue may be closed already.
            if self.close_beyond(count.saturating_sub(CLOSED_AT_ONCE)) > 0 {
                return true;
            }
        }
    }

    /// Closes files until no more than `limit` are left; returns how many.
    fn close_beyond(&self, limit: usize) -> usize {
        let surplus = take_surplus(&mut self.queue.lock(), limit);
        // Not while the queue is locked: syncing takes its time.
        for file in &surplus {
            if file.retire() && !self.has_warned.swap(true, Ordering::Relaxed) {
                let limit = self.limit;
                tracing::warn!(
                    "more log files are being written than the {limit} that may stay open, so appends must reopen \
                     files and flushes take longer. Raise the open file limit (ulimit -n)"
                );
            }
        }
        surplus.len()
    }
}

/// Deleted files leave the queue before it grows, so its size follows the open files and not the limit.
fn enqueue(queue: &mut VecDeque<Weak<SegmentFile>>, file: Weak<SegmentFile>) {
    if queue.len() == queue.capacity() {
        queue.retain(|file| file.strong_count() > 0);
        queue.reserve(queue.len());
    }
    queue.push_back(file);
}

fn take_surplus(queue: &mut VecDeque<Weak<SegmentFile>>, limit: usize) -> Vec<Arc<SegmentFile>> {
    let mut surplus = Vec::new();
    while queue.len() > limit {
        let Some(oldest) = queue.pop_front() else {
            break;
        };
        let Some(oldest) = oldest.upgrade().filter(|file| file.is_open()) else {
            continue;
        };
        if oldest.take_used() {
            queue.push_back(Arc::downgrade(&oldest));
        } else {
            surplus.push(oldest);
        }
    }
    surplus
}

/// A disk whose operations are tried again after some files were closed, if the process has no descriptor
/// left.
#[derive(Debug)]
pub(crate) struct SparingDisk {
    disk: Arc<dyn Disk>,
    files: Arc<OpenFiles>,
}

impl SparingDisk {
    pub(crate) fn new(disk: Arc<dyn Disk>, files: Arc<OpenFiles>) -> Arc<Self> {
        Arc::new(Self { disk, files })
    }

    fn run<T>(&self, act: impl Fn(&dyn Disk) -> io::Result<T>) -> io::Result<T> {
        loop {
            match act(&*self.disk) {
                Err(error) if is_shortage(&error) && self.files.close_some() => {}
                outcome => return outcome,
            }
        }
    }
}

impl Disk for SparingDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Box<dyn File>> {
        self.run(|disk| disk.open(path, access))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.run(|disk| disk.metadata(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.run(|disk| disk.list(dir))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.run(|disk| disk.create_dir(dir))
    }

    fn make_private(&self, dir: &Path) -> io::Result<()> {
        self.run(|disk| disk.make_private(dir))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.run(|disk| disk.remove(path))
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.run(|disk| disk.remove_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run(|disk| disk.rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run(|disk| disk.link(from, to))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.run(|disk| disk.sync_dir(dir))
    }

    fn sync_volume(&self, path: &Path) -> io::Result<()> {
        self.run(|disk| disk.sync_volume(path))
    }

    fn syncs_volume(&self, path: &Path) -> bool {
        self.disk.syncs_volume(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.run(|disk| disk.lock(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.run(|disk| disk.space(path))
    }

    fn open_files_max(&self) -> u64 {
        self.disk.open_files_max()
    }

    fn journal_file_bytes(&self) -> u64 {
        self.disk.journal_file_bytes()
    }

    fn many_logs(&self) -> usize {
        self.disk.many_logs()
    }

    fn boot_id(&self) -> Option<u128> {
        self.disk.boot_id()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;
    use crate::files::PartitionDir;
    use klamm_layout::names::FileKind;

    #[test]
    fn files_that_are_gone_do_not_pile_up_below_the_limit() {
        let (folder, files) = (tempfile::tempdir().unwrap(), OpenFiles::new(1 << 20));
        let home = PartitionDir::new(Arc::new(RealDisk), files.clone(), folder.path().to_owned());
        let kept = SegmentFile::new(&home, 0, FileKind::Log);
        kept.handle_or_create().unwrap();
        for _ in 0..1000 {
            SegmentFile::new(&home, 1, FileKind::Log)
                .handle_or_create()
                .unwrap();
        }
        assert_eq!(files.count(), 1);
        assert!(files.queue.lock().len() < 20);
    }
}
