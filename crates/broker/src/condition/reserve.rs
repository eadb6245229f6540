//! The metadata log's reserve: a file that only holds room, beside the log.
//!
//! A node whose metadata log cannot grow has to stop, and a stopped node deletes nothing. So a write of that
//! log that finds the disk full shortens the file by what it needs, and tries again. Only that much is given
//! up, since any other writer would take the rest.

use std::hash::{DefaultHasher, Hasher};
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use klamm_log::disk::{Access, Disk, Entry, File, Lock, Metadata, Residency, Space, write_all_at};

const FILE_NAME: &str = ".klamm-reserve";
/// A write may need a block more than its bytes, and a new name a block of its folder.
const BLOCK_BYTES: u64 = 4096;
/// One call writes at most this much, because its duration counts as the disk's latency.
const FILL_BYTES_MAX: u64 = 4 << 20;

/// Gives the reserve in `dir` its size, if the volume has that much room besides. Returns whether the file
/// exists. Waits for the disk.
pub(crate) fn keep(
    disk: &dyn Disk,
    dir: &Path,
    space: Space,
    bytes_max: u64,
    access: Access,
) -> io::Result<bool> {
    let path = dir.join(FILE_NAME);
    let wanted = bytes_max.min(space.total_bytes / 50);
    let size = disk.metadata(&path).map_or(0, |found| found.size);

    // A volume whose size follows its use, as with ZFS, must not make each call a write.
    if size > wanted + wanted / 8 {
        disk.open(&path, Access::Write)?
            .set_size(wanted)
            .map(|()| true)
    } else if size < wanted - wanted / 8 && space.usable_bytes >= 2 * wanted - size {
        let file = disk.open(&path, access)?;
        file.allocate(wanted)
            .or_else(|error| fill_instead(&*file, wanted, error))
            .map(|()| true)
    } else {
        Ok(size > 0)
    }
}

/// Grows the file towards `wanted` bytes by writing, after `fallocate` has failed with `error`. Some file systems
/// lack that call.
fn fill_instead(file: &dyn File, wanted: u64, error: io::Error) -> io::Result<()> {
    if is_full(&error) {
        return Err(error);
    }

    // Zeros would occupy no space on a file system that compresses.
    let size = file.size()?;
    let mut filler = vec![0; wanted.saturating_sub(size).min(FILL_BYTES_MAX) as usize];
    let mut hasher = DefaultHasher::new();
    for word in filler.as_chunks_mut().0 {
        hasher.write_u64(size);
        *word = hasher.finish().to_le_bytes();
    }
    write_all_at(file, &mut [IoSlice::new(&filler)], size)?;
    file.sync_data()
}

/// A disk on which the files of the metadata log may use the reserve.
#[derive(Debug)]
pub(crate) struct ReserveDisk(Arc<Reserve>);

#[derive(Debug)]
struct Reserve {
    disk: Arc<dyn Disk>,
    /// The log directory.
    dir: PathBuf,
    log_folder: PathBuf,
    has_warned: AtomicBool,
}

impl ReserveDisk {
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &Path, log_folder: &str) -> Self {
        Self(Arc::new(Reserve {
            disk,
            dir: dir.to_owned(),
            log_folder: dir.join(log_folder),
            has_warned: AtomicBool::new(false),
        }))
    }
}

impl Reserve {
    /// Snapshots that are being written are left out: they are large, and the log can do without them.
    fn serves(&self, path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        match path.parent() {
            Some(folder) if folder == self.log_folder => !name.contains(".checkpoint."),
            Some(folder) => {
                let beside_log = ["recovery-point-offset-checkpoint", ".klamm-quorum"];
                folder == self.dir && beside_log.iter().any(|start| name.starts_with(start))
            }
            None => false,
        }
    }

    fn retry<T>(
        &self,
        bytes: usize,
        mut operation: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let mut needed = bytes as u64 + BLOCK_BYTES;
        loop {
            match operation() {
                Err(error) if is_full(&error) && self.release(needed).unwrap_or(false) => {
                    needed *= 2
                }
                done => return done,
            }
        }
    }

    /// Returns whether anything was left to release.
    fn release(&self, bytes: u64) -> io::Result<bool> {
        let file = self.disk.open(&self.dir.join(FILE_NAME), Access::Write)?;
        let size = file.size()?;
        file.set_size(size.saturating_sub(bytes))?;
        if size > 0 && !self.has_warned.swap(true, Relaxed) {
            let dir = self.dir.display();
            tracing::warn!(
                "the disk of {dir} is full, and the metadata log is using its reserved space; free some disk space"
            );
        }
        Ok(size > 0)
    }
}

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

impl Disk for ReserveDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Box<dyn File>> {
        if !self.0.serves(path) {
            return self.0.disk.open(path, access);
        }
        let file = self.0.retry(0, || self.0.disk.open(path, access))?;
        Ok(Box::new(ReserveFile(file, self.0.clone())))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let rename = || self.0.disk.rename(from, to);
        if self.0.serves(to) {
            self.0.retry(0, rename)
        } else {
            rename()
        }
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.0.disk.metadata(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.0.disk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.disk.create_dir(dir)
    }

    fn make_private(&self, dir: &Path) -> io::Result<()> {
        self.0.disk.make_private(dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.disk.remove(path)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.disk.remove_dir(dir)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.disk.link(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.disk.sync_dir(dir)
    }

    fn sync_volume(&self, path: &Path) -> io::Result<()> {
        self.0.disk.sync_volume(path)
    }

    fn syncs_volume(&self, path: &Path) -> bool {
        self.0.disk.syncs_volume(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.0.disk.lock(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.0.disk.space(path)
    }

    fn open_files_max(&self) -> u64 {
        self.0.disk.open_files_max()
    }

    fn journal_file_bytes(&self) -> u64 {
        self.0.disk.journal_file_bytes()
    }

    fn many_logs(&self) -> usize {
        self.0.disk.many_logs()
    }

    fn boot_id(&self) -> Option<u128> {
        self.0.disk.boot_id()
    }
}

#[derive(Debug)]
struct ReserveFile(Box<dyn File>, Arc<Reserve>);

impl File for ReserveFile {
    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let bytes = parts.iter().map(|part| part.len()).sum();
        self.1
            .retry(bytes, || self.0.write_vectored_at(parts, position))
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_at(buffer, position)
    }

    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.0.set_size(size)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn is_cached(&self, position: u64, length: usize) -> bool {
        self.0.is_cached(position, length)
    }

    fn residency(&self, position: u64, length: usize) -> Residency {
        self.0.residency(position, length)
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_cached_at(buffer, position)
    }

    fn prefetch(&self, position: u64, length: usize) {
        self.0.prefetch(position, length);
    }

    fn reserve(&self, position: u64, length: u64) {
        self.0.reserve(position, length);
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.0.descriptor()
    }
}

#[cfg(test)]
mod tests {
    use klamm_log::disk::simulated::SimulatedDisk;

    use super::*;

    #[test]
    fn without_fallocate_the_reserve_is_written_in_steps() {
        let disk = SimulatedDisk::seeded(1);
        let file = disk.open(Path::new("/reserve"), Access::Create).unwrap();
        let wanted = FILL_BYTES_MAX + 1000;
        for expected in [FILL_BYTES_MAX, wanted] {
            fill_instead(&*file, wanted, io::ErrorKind::Unsupported.into()).unwrap();
            assert_eq!(file.size().unwrap(), expected);
        }

        let mut bytes = [0; 16];
        file.read_at(&mut bytes, FILL_BYTES_MAX).unwrap();
        assert_ne!(bytes[..8], bytes[8..], "the content must not compress");
    }

    #[test]
    fn only_the_metadata_log_writes_on_a_full_disk_and_the_reserve_grows_back() {
        let (simulated, dir) = (SimulatedDisk::seeded(1), Path::new("/data"));
        simulated.set_capacity(5_000_000);
        let disk = ReserveDisk::new(Arc::new(simulated.clone()), dir, "metadata-0");
        ["/data/metadata-0", "/data/t-0"]
            .iter()
            .for_each(|it| disk.create_dir(Path::new(it)).unwrap());
        let kept = || {
            keep(
                &disk,
                dir,
                disk.space(dir).unwrap(),
                1 << 20,
                Access::Create,
            )
            .unwrap();
            disk.metadata(&dir.join(FILE_NAME)).unwrap().size
        };
        let write = |name: &str, bytes: usize| {
            let file = disk.open(&dir.join(name), Access::Create).unwrap();
            write_all_at(
                &*file,
                &mut [IoSlice::new(&vec![1; bytes])],
                file.size().unwrap(),
            )
            .is_ok()
        };
        assert_eq!(kept(), 100_000);
        assert!(!write("t-0/0.log", 5_000_000) && !write("metadata-0/1.checkpoint.part", 10));
        assert!(write("metadata-0/0.log", 50_000));
        assert!((40_000..50_000).contains(&kept()));
        assert!(!write("metadata-0/0.log", 60_000), "the reserve is used up");
        disk.remove(&dir.join("t-0/0.log")).unwrap();
        assert_eq!(kept(), 100_000);
    }
}
