//! The disk of a node whose data lasts only as long as a test.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::Path;

use klamm_log::disk::{Access, Disk, Entry, File, Lock, Metadata, RealDisk, Space};

/// The real disk, isolated from the other users of its volume.
///
/// It never syncs, since a test's data need not survive a power loss. It reports the free space as
/// the volume's size, so the balancer and the health checks behave the same on a nearly full volume.
#[derive(Debug)]
pub struct ScratchDisk;

#[derive(Debug)]
struct UnsyncedFile(Box<dyn File>);

impl Disk for ScratchDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Box<dyn File>> {
        Ok(Box::new(UnsyncedFile(RealDisk.open(path, access)?)))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        RealDisk.metadata(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        RealDisk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir(dir)
    }

    fn make_private(&self, dir: &Path) -> io::Result<()> {
        RealDisk.make_private(dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.remove_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_volume(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        RealDisk.lock(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let usable_bytes = RealDisk.space(path)?.usable_bytes;
        Ok(Space {
            total_bytes: usable_bytes,
            usable_bytes,
        })
    }

    fn open_files_max(&self) -> u64 {
        RealDisk.open_files_max()
    }
}

impl File for UnsyncedFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_at(buffer, position)
    }

    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.0.write_vectored_at(parts, position)
    }

    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.0.set_size(size)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.0.descriptor()
    }
}
