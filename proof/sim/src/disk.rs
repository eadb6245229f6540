//! The disk as one process sees it: the simulated disk, traced, and gone when the process is.
//!
//! The simulated disk outlives processes. What must die with one is this view of it: an operation of a dead
//! process fails and changes nothing, and when the machine goes down in the middle of an operation, the
//! process dies with it.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_log::disk::simulated::SimulatedDisk;
use klamm_log::disk::{Access, Disk, Entry, File, Lock, Metadata, Space};
use parking_lot::Mutex;

use crate::check::journal::Journals;
use crate::journal::{self, is_journal};
use crate::page_cache::{PROBES_BETWEEN_DROPS, SegmentReads};
use crate::plants::{Forgery, Plant, Plants};
use crate::process::Process;
use crate::sickness::Health;
use crate::trace::Trace;

/// The error of a process that has no descriptor left.
const EMFILE: i32 = 24;

/// A process's view of the disk.
#[derive(Clone)]
pub(crate) struct ProcessDisk {
    /// The disk.
    pub(crate) disk: SimulatedDisk,
    /// Whose view it is.
    pub(crate) process: Arc<Process>,
    /// Where operations are noted.
    pub(crate) trace: Trace,
    /// Bugs in the view.
    pub(crate) plants: Plants,
    /// The entries that the process has written to its journals.
    pub(crate) journals: Arc<Mutex<Journals>>,
    /// The state of the bugs that change those entries.
    pub(crate) forgery: Arc<Mutex<Forgery>>,
    /// See [`Machine::repaired`](crate::machine::Machine::repaired).
    pub(crate) repaired: Arc<Mutex<BTreeSet<String>>>,
    /// Whose machine it is.
    pub(crate) node: usize,
    /// See [`Machine::is_crowded`](crate::machine::Machine::is_crowded).
    pub(crate) is_crowded: bool,
    /// Whether only connections can have used up the descriptors, which they must not.
    pub(crate) must_have_descriptors: bool,
    /// Whether the machine is sick.
    pub(crate) health: Health,
}

impl std::fmt::Debug for ProcessDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ProcessDisk")
    }
}

impl ProcessDisk {
    fn check_cut(&self, path: &Path, size: u64) {
        let checked = self.journals.lock().check_cut(path, size);
        if let Err(fault) = checked {
            self.trace
                .violation(format_args!("node {}: {fault}", self.node));
        }
    }

    /// The broker removes such a file after the repair, so the end of a run cannot look for it.
    fn note_kept_bytes(&self, path: &Path) {
        if !path.as_os_str().as_encoded_bytes().ends_with(b".log.kept") {
            return;
        }
        let directory = path.parent().and_then(|dir| dir.file_name()?.to_str());
        if let Some((partition, _)) = directory.and_then(klamm_layout::names::parse_folder_name) {
            self.repaired.lock().insert(partition.to_string());
        }
    }

    fn run<T>(
        &self,
        what: &str,
        path: &Path,
        act: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        if self.process.is_dead() {
            return Err(io::Error::other("the process is dead"));
        }
        let result = act();
        self.note_kept_bytes(path);
        if let Err(error) = &result {
            self.process.note_disk_error(what, error.kind());
        }
        if self.must_have_descriptors
            && result
                .as_ref()
                .is_err_and(|error| error.raw_os_error() == Some(EMFILE))
        {
            self.trace.violation(format_args!(
                "connections leave node {} no descriptor for {}",
                self.node,
                path.display()
            ));
        }
        match &result {
            Ok(_) => {
                self.trace
                    .detail(format_args!("disk {} {what} {}", self.node, path.display()))
            }
            Err(error) => self.trace.detail(format_args!(
                "disk {} {what} {}: {error}",
                self.node,
                path.display()
            )),
        }
        if self.disk.is_down() {
            self.process.die();
        }
        result
    }
}

impl Disk for ProcessDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Box<dyn File>> {
        let is_refused = || {
            access == Access::Create
                && self.health.refuses_new(path)
                && self.disk.metadata(path).is_err()
        };
        let file = self.run("open", path, || match is_refused() {
            true => Err(io::ErrorKind::QuotaExceeded.into()),
            false => self.disk.open(path, access),
        })?;
        Ok(Box::new(ProcessFile {
            file,
            view: self.clone(),
            path: path.to_owned(),
            reads: SegmentReads::of(path).map(Mutex::new),
        }))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.run("look at", path, || self.disk.metadata(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.run("list", dir, || self.disk.list(dir))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.run("make folder", dir, || self.disk.create_dir(dir))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.run("remove", path, || self.disk.remove(path))
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.run("remove folder", dir, || self.disk.remove_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run("rename to", to, || {
            self.check_cut(to, 0);
            self.journals.lock().forget(from);
            if self.plants.swallows_rename(to) {
                Ok(())
            } else {
                self.disk.rename(from, to)
            }
        })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.run("sync folder", dir, || {
            if self.plants.swallows_folder_sync() {
                Ok(())
            } else {
                self.disk.sync_dir(dir)
            }
        })
    }

    fn sync_volume(&self, path: &Path) -> io::Result<()> {
        self.run("sync volume", path, || self.disk.sync_volume(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.run("lock", path, || self.disk.lock(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.run("ask for room", path, || self.disk.space(path))
            .map(|real| self.health.space(real))
    }

    fn open_files_max(&self) -> u64 {
        if self.is_crowded {
            16
        } else {
            self.disk.open_files_max()
        }
    }

    fn journal_file_bytes(&self) -> u64 {
        self.disk.journal_file_bytes()
    }

    fn many_logs(&self) -> usize {
        if self.is_crowded {
            1
        } else {
            self.disk.many_logs()
        }
    }
}

#[derive(Debug)]
struct ProcessFile {
    file: Box<dyn File>,
    view: ProcessDisk,
    path: PathBuf,
    /// `None` unless it is a file of a partition's segment.
    reads: Option<Mutex<SegmentReads>>,
}

impl ProcessFile {
    /// Fails the run if this read would make a worker wait for the device.
    fn check_read(&self, position: u64, length: usize) {
        let Some(reads) = &self.reads else { return };
        let is_fine = !self.view.process.is_on_worker()
            || self.file.is_cached(position, length)
            || reads
                .lock()
                .excuses(&self.view.disk, &self.path, position, length);
        if !is_fine {
            self.view.trace.violation(format_args!(
                "a worker of node {} waits for the disk to read {length} bytes at {position} of {}",
                self.view.node,
                self.path.display()
            ));
        }
    }

    fn note_append(&self, position: u64, length: usize) {
        let Some(reads) = &self.reads else { return };
        let mut reads = reads.lock();
        reads.is_appended = !self.view.process.is_starting();
        if reads.has_readers {
            reads.promise(position, length);
        }
    }

    fn write_to_journal(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let mut bytes: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
        self.view.plants.forge_entries(
            &mut self.view.forgery.lock(),
            &self.path,
            position,
            &mut bytes,
        );
        let entries = journal::entries(&bytes);
        // The rest of a short write begins inside an entry, and must not replace what is known.
        if !entries.is_empty() {
            self.view.journals.lock().written(&self.path, entries);
        }
        self.file
            .write_vectored_at(&[IoSlice::new(&bytes)], position)
    }
}

impl File for ProcessFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let read = self.view.run("read", &self.path, || {
            self.check_read(position, buffer.len());
            self.file.read_at(buffer, position)
        })?;
        self.view.plants.after_read(&self.path, &mut buffer[..read]);
        Ok(read)
    }

    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        let what = format!("write {length} at {position} of");
        self.view.run(&what, &self.path, || {
            let is_segment = self
                .path
                .extension()
                .is_some_and(|extension| extension == "log");
            if is_segment && position < self.file.size()? && !self.view.process.is_starting() {
                // The rest of the old bytes could pass for records at the next recovery.
                self.view.trace.violation(format_args!(
                    "{what} {}: its tail was not cut off",
                    self.path.display()
                ));
            }
            if self.view.health.refuses(&self.path) {
                return Err(io::ErrorKind::QuotaExceeded.into());
            }
            if self.view.plants.swallows_write(&self.path) {
                return Ok(length);
            }
            if is_journal(&self.path) {
                return self.write_to_journal(parts, position);
            }
            self.note_append(position, length);
            self.file.write_vectored_at(parts, position)
        })
    }

    fn size(&self) -> io::Result<u64> {
        self.view.run("measure", &self.path, || self.file.size())
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.view.run(&format!("cut to {size}"), &self.path, || {
            self.view.check_cut(&self.path, size);
            if let Some(reads) = &self.reads {
                reads.lock().is_appended = false;
            }
            if self.view.plants.swallows_truncation(&self.path) {
                Ok(())
            } else {
                self.file.set_size(size)
            }
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.view.run("sync", &self.path, || {
            if !self.view.plants.swallows_sync(&self.path) {
                self.file.sync_data()?;
            }
            self.view.journals.lock().synced(&self.path);
            Ok(())
        })
    }

    fn is_cached(&self, position: u64, length: usize) -> bool {
        let Some(reads) = &self.reads else {
            return self.file.is_cached(position, length);
        };
        if self
            .view
            .process
            .count_probe()
            .is_multiple_of(PROBES_BETWEEN_DROPS)
        {
            self.view.disk.drop_caches();
        }
        if self.view.plants.is(Plant::ColdReadOnWorker) {
            return true;
        }

        // A thread that may wait asks only about what it is going to load.
        let is_cached = self.file.is_cached(position, length);
        if is_cached || !self.view.process.is_on_worker() {
            reads.lock().promise(position, length);
        }
        is_cached
    }

    fn expect_reads(&self) {
        if let Some(reads) = &self.reads {
            reads.lock().has_readers = true;
        }
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
