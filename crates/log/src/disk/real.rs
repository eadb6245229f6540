//! The real disk: one system call a method.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;
use rustix::fs::FlockOperation;

use super::{Access, Disk, Entry, File, Lock, Metadata, Residency, Space, page_cache};

/// Below this the kernel takes longer over a list of parts than it takes to copy them together.
const GATHERED_BYTES_MAX: usize = 512;

/// The files that this process has locked, by device and inode. The system's lock belongs to the
/// whole process, and closing the file anywhere in the process releases it. So a locked file must
/// not even be opened.
static LOCKED: Mutex<BTreeMap<(u64, u64), LockedFolder>> = Mutex::new(BTreeMap::new());

/// The folder of a locked file, open since the lock was taken. A sync of the volume through this descriptor
/// reports every write that failed since then, even if another process has seen the error already.
type LockedFolder = (PathBuf, Arc<fs::File>);

/// The machine's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Box<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options
            .read(true)
            .write(access != Access::Read)
            .create(access == Access::Create);
        Ok(Box::new(RealFile(options.open(path)?)))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let found = fs::metadata(path)?;
        let modified = found
            .modified()?
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Ok(Metadata {
            is_dir: found.is_dir(),
            size: found.len(),
            modified_ms: modified.as_millis() as i64,
        })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            // No file of Kafka's has a name outside of UTF-8.
            if let Ok(name) = entry.file_name().into_string() {
                let kind = entry.file_type()?;
                let is_dir = kind.is_dir() || kind.is_symlink() && entry.path().is_dir();
                entries.push(Entry { name, is_dir });
            }
        }
        entries.sort_unstable();
        Ok(entries)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)
    }

    fn make_private(&self, dir: &Path) -> io::Result<()> {
        fs::set_permissions(dir, fs::Permissions::from_mode(0o700))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        match fs::hard_link(from, to) {
            // Some network and container file systems have no hard links.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::Unsupported | io::ErrorKind::PermissionDenied
                ) =>
            {
                super::copy_file(
                    &*self.open(from, Access::Read)?,
                    &*self.open(to, Access::Create)?,
                )
            }
            linked => linked,
        }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    fn sync_volume(&self, path: &Path) -> io::Result<()> {
        let held = LOCKED
            .lock()
            .values()
            .find(|(folder, _)| folder == path)
            .map(|(_, file)| file.clone());
        match held {
            Some(folder) => klamm_system::sync_volume(&folder),
            None => klamm_system::sync_volume(&fs::File::open(path)?),
        }
    }

    fn syncs_volume(&self, path: &Path) -> bool {
        klamm_system::syncs_volume(path)
    }

    /// The kind of lock that a running Kafka takes, and no other: on NFS two kinds exclude each other within
    /// one process.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let mut locked = LOCKED.lock();
        if fs::metadata(path).is_ok_and(|found| locked.contains_key(&(found.dev(), found.ino()))) {
            return Err(io::ErrorKind::WouldBlock.into());
        }

        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        match rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::ACCESS) => return Err(io::ErrorKind::WouldBlock.into()),
            Err(e) => return Err(e.into()),
        }

        let found = file.metadata()?;
        let folder = path.with_file_name(".");
        let opened = Arc::new(fs::File::open(&folder)?);
        locked.insert((found.dev(), found.ino()), (folder, opened));
        Ok(Box::new(RealLock {
            file: Some(file),
            id: (found.dev(), found.ino()),
        }))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let volume = rustix::fs::statvfs(path)?;
        let block = volume.f_frsize;
        Ok(Space {
            total_bytes: volume.f_blocks * block,
            usable_bytes: volume.f_bavail * block,
        })
    }

    fn open_files_max(&self) -> u64 {
        rustix::process::getrlimit(rustix::process::Resource::Nofile)
            .current
            .unwrap_or(u64::MAX)
    }

    fn boot_id(&self) -> Option<u128> {
        let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()
    }
}

#[derive(Debug)]
struct RealFile(fs::File);

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_at(buffer, position)
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        match klamm_system::read_cached(&self.0, buffer, position) {
            // The file system cannot tell what is cached, or has an error that a plain read meets too.
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                self.read_at(buffer, position)
            }
            read => read,
        }
    }

    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let mut gathered = [0; GATHERED_BYTES_MAX];
        match gather(parts, &mut gathered) {
            Some(bytes) => self.0.write_at(bytes, position),
            None => Ok(rustix::io::pwritev(&self.0, parts, position)?),
        }
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.0.set_len(size)
    }

    fn sync_data(&self) -> io::Result<()> {
        // Linux keeps the bytes that it has failed to write in its cache. The next recovery would take them for intact.
        self.0
            .sync_data()
            .inspect_err(|_| klamm_system::forget_cached(&self.0))
    }

    fn is_cached(&self, position: u64, length: usize) -> bool {
        self.residency(position, length) != Residency::Absent
    }

    fn residency(&self, position: u64, length: usize) -> Residency {
        page_cache::residency(&self.0, position, length)
    }

    fn prefetch(&self, position: u64, length: usize) {
        klamm_system::prefetch(&self.0, position, length as u64);
    }

    fn evict(&self, position: u64, length: u64) {
        klamm_system::evict(&self.0, position, length);
    }

    fn reserve(&self, position: u64, length: u64) {
        klamm_system::reserve(&self.0, position, length);
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        Ok(rustix::fs::fallocate(
            &self.0,
            rustix::fs::FallocateFlags::empty(),
            0,
            size,
        )?)
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        Some(self.0.as_fd())
    }
}

/// Copies the parts into `buffer`. `None` if they do not fit.
fn gather<'b>(parts: &[IoSlice<'_>], buffer: &'b mut [u8; GATHERED_BYTES_MAX]) -> Option<&'b [u8]> {
    let mut filled = 0;
    for part in parts {
        buffer
            .get_mut(filled..filled + part.len())?
            .copy_from_slice(part);
        filled += part.len();
    }
    Some(&buffer[..filled])
}

/// Closing the file releases the lock.
#[derive(Debug)]
struct RealLock {
    file: Option<fs::File>,
    id: (u64, u64),
}

impl Lock for RealLock {}

impl Drop for RealLock {
    fn drop(&mut self) {
        let mut locked = LOCKED.lock();
        drop(self.file.take());
        locked.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use super::*;

    #[test]
    fn a_lock_excludes_others_of_this_process_until_it_is_dropped() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(".lock");
        let is_taken = || {
            RealDisk
                .lock(&path)
                .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        };
        let lock = RealDisk.lock(&path).unwrap();
        assert!(is_taken() && is_taken());
        // The system knows of it as well, and did not forget it by the attempts.
        if cfg!(target_os = "linux") {
            let locks = fs::read_to_string("/proc/locks").unwrap();
            let inode = format!(":{} ", fs::metadata(&path).unwrap().ino());
            assert!(
                locks
                    .lines()
                    .any(|line| line.contains("POSIX") && line.contains(&inode)),
                "{locks}"
            );
        }
        drop(lock);
        assert!(!is_taken());
    }

    #[test]
    fn what_was_just_written_or_read_is_cached() {
        let folder = tempfile::tempdir().unwrap();
        let file = RealDisk
            .open(&folder.path().join("file"), Access::Create)
            .unwrap();
        let bytes = vec![7; 1_000_000];
        crate::disk::write_all_at(&*file, &mut [IoSlice::new(&bytes)], 0).unwrap();
        // The first probe may load its own code from the device, which counts as a miss.
        file.is_cached(0, bytes.len());
        assert!(file.is_cached(0, bytes.len()));
        assert!(file.is_cached(999_999, 1));
        file.sync_data().unwrap();
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(
            file.descriptor().unwrap(),
            0,
            None,
            rustix::fs::Advice::DontNeed,
        )
        .unwrap();
        file.prefetch(0, bytes.len());
        let mut read = vec![0; bytes.len()];
        crate::disk::read_exact_at(&*file, &mut read, 0).unwrap();
        assert!(
            file.is_cached(0, bytes.len()),
            "whether the kernel forgot it or not, it was read again"
        );
    }
}
