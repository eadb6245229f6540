//! The disk seam: everything the log asks of a file system, as two small object-safe traits.
//!
//! Two sides exist: [`RealDisk`], thin over system calls, and [`simulated::SimulatedDisk`], a deterministic
//! machine whose crashes, torn writes, full disks and I/O errors follow from a seed. The log never names
//! `std::fs` elsewhere.
//!
//! Invariants the log relies on:
//! - reads and writes carry their position, so a handle has no cursor and may be shared by threads;
//! - a write may be short; [`write_all_at`] continues it;
//! - data is durable after [`File::sync_data`], a name (created, renamed, removed) after [`Disk::sync_dir`]
//!   of its folder.

pub(crate) mod free_space;
mod page_cache;
mod real;
pub mod simulated;
pub(crate) mod waiting;

use std::fmt;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::Path;

pub use real::RealDisk;
pub use waiting::without_waiting;

/// A file system.
pub trait Disk: Send + Sync + fmt::Debug {
    /// Opens a file. With [`Access::Create`] a missing file is made (its folder must exist).
    fn open(&self, path: &Path, access: Access) -> io::Result<Box<dyn File>>;

    /// Returns the metadata of `path`, or [`io::ErrorKind::NotFound`] if it does not exist.
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;

    /// The entries of a folder, sorted by name.
    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>>;

    /// Makes a folder and those above it that are missing; no error when it is there.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Closes a folder to all users but its owner. Does nothing on disks without users.
    fn make_private(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes an empty folder.
    fn remove_dir(&self, dir: &Path) -> io::Result<()>;

    /// Renames a file or folder, replacing a file that has the new name, in one step.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Gives a file a second name. A disk without hard links copies the file.
    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        copy_file(
            &*self.open(from, Access::Read)?,
            &*self.open(to, Access::Create)?,
        )
        .inspect_err(|_| drop(self.remove(to)))
    }

    /// Makes the folder's names durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Makes everything on the volume that holds `path` durable, which beats syncing very many files one by
    /// one.
    fn sync_volume(&self, path: &Path) -> io::Result<()>;

    /// Whether [`sync_volume`](Self::sync_volume) works for `path`, and fails if a write was lost. If
    /// not, files must be synced one by one.
    fn syncs_volume(&self, _path: &Path) -> bool {
        true
    }

    /// Takes an exclusive lock on `path`, making the file if need be; [`io::ErrorKind::WouldBlock`] when
    /// another process or another part of this one holds it. The lock is released when the value is dropped.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;

    /// The size and the room of the volume that holds `path`.
    fn space(&self, path: &Path) -> io::Result<Space>;

    /// How many files the process may have open, its connections included.
    fn open_files_max(&self) -> u64 {
        u64::MAX
    }

    /// Returns [`MANY_LOGS`](crate::bounds::MANY_LOGS). A simulation lowers it, to take those paths with few logs.
    fn many_logs(&self) -> usize {
        crate::bounds::MANY_LOGS
    }

    /// Returns [`JOURNAL_FILE_BYTES`](crate::bounds::JOURNAL_FILE_BYTES). A simulation lowers it, to fill the files.
    fn journal_file_bytes(&self) -> u64 {
        crate::bounds::JOURNAL_FILE_BYTES
    }

    /// Returns a number that is new after each start of the machine, if the system has one. While it stays,
    /// nothing that was written has been lost with the power.
    fn boot_id(&self) -> Option<u128> {
        None
    }
}

/// An open file, shareable between threads.
pub trait File: Send + Sync + fmt::Debug {
    /// Reads at `position` up to the length of `buffer`; 0 at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;

    /// Does what [`read_at`](Self::read_at) does, but fails with [`io::ErrorKind::WouldBlock`] in place of waiting
    /// for the device.
    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        if self.is_cached(position, buffer.len()) {
            self.read_at(buffer, position)
        } else {
            Err(io::ErrorKind::WouldBlock.into())
        }
    }

    /// Writes the parts one behind the other at `position`; may write fewer bytes than given.
    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize>;

    /// The file's length in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Cuts the file, or extends it with zeros.
    fn set_size(&self, size: u64) -> io::Result<()>;

    /// Makes the file's content and length durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Whether the range can be read without waiting for the device, as far as a look at some of its pages
    /// tells. Asking may begin to load those that are missing. True if the file system cannot tell.
    fn is_cached(&self, _position: u64, _length: usize) -> bool {
        true
    }

    /// Like [`is_cached`](Self::is_cached), but reports when the file system cannot tell.
    fn residency(&self, position: u64, length: usize) -> Residency {
        if self.is_cached(position, length) {
            Residency::Cached
        } else {
            Residency::Absent
        }
    }

    /// Says that what is appended from now on will be read soon.
    fn expect_reads(&self) {}

    /// Has the device begin to read the range into memory, as far as it takes hints, without waiting for it.
    fn prefetch(&self, _position: u64, _length: usize) {}

    /// Drops a range from the page cache, as far as the system takes hints.
    fn evict(&self, _position: u64, _length: u64) {}

    /// Reserves blocks for a range that is about to be appended, if that makes appends cheaper. Length and
    /// content stay as they are; [`set_size`](Self::set_size) frees the blocks behind the end.
    fn reserve(&self, _position: u64, _length: u64) {}

    /// Extends the file to `size` with blocks of its own, which no other file can take.
    fn allocate(&self, size: u64) -> io::Result<()> {
        self.set_size(size)
    }

    /// The descriptor, for `sendfile`; none on a simulated disk.
    fn descriptor(&self) -> Option<BorrowedFd<'_>>;
}

/// Whether a file range is in the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Residency {
    /// All of it is.
    Cached,
    /// Some of it is not.
    Absent,
    /// The file system cannot tell, as with overlayfs and FUSE.
    Unknown,
}

/// A held lock; dropping it releases it.
pub trait Lock: Send + Sync + fmt::Debug {}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// For reading; it must exist.
    Read,
    /// For reading and writing; it must exist.
    Write,
    /// For reading and writing; made when missing.
    Create,
}

/// The properties of a path that can be read without opening it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// Whether it is a folder.
    pub is_dir: bool,
    /// Length in bytes of a file.
    pub size: u64,
    /// Last change, milliseconds since 1970.
    pub modified_ms: i64,
}

/// A name in a folder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The name without the folder.
    pub name: String,
    /// Whether it is a folder itself.
    pub is_dir: bool,
}

/// Size and room of a volume, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// All of it.
    pub total_bytes: u64,
    /// The disk space available to this process.
    pub usable_bytes: u64,
}

/// Reads exactly `buffer.len()` bytes at `position`; [`io::ErrorKind::UnexpectedEof`] when the file is
/// shorter.
pub fn read_exact_at(file: &dyn File, buffer: &mut [u8], position: u64) -> io::Result<()> {
    if read_up_to_at(file, buffer, position)? < buffer.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

/// Reads at `position` until `buffer` is full or the file ends; returns the bytes read. Obeys
/// [`without_waiting`].
pub fn read_up_to_at(file: &dyn File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let mut done = 0;
    while done < buffer.len() {
        let rest = &mut buffer[done..];
        let read = if waiting::may_wait() {
            file.read_at(rest, position + done as u64)
        } else {
            file.read_cached_at(rest, position + done as u64)
        };
        match read {
            Ok(0) => break,
            Ok(n) => done += n,
            Err(e) if e.kind() == io::ErrorKind::WouldBlock && !waiting::may_wait() => {
                return Err(waiting::refusal());
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(done)
}

/// Writes all parts at `position`, continuing short writes. On an error the file may hold a part of them.
pub fn write_all_at(
    file: &dyn File,
    mut parts: &mut [IoSlice<'_>],
    mut position: u64,
) -> io::Result<()> {
    // A call takes no more than this many parts (IOV_MAX on Linux is 1024).
    const PARTS_MAX: usize = 1024;
    IoSlice::advance_slices(&mut parts, 0);

    while !parts.is_empty() {
        let count = parts.len().min(PARTS_MAX);
        match file.write_vectored_at(&parts[..count], position) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => {
                position += n as u64;
                IoSlice::advance_slices(&mut parts, n);
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Removes a folder with all that it holds. A symbolic link in it is removed, and not followed.
pub fn remove_tree(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let mut outcome = Ok(());
    // An entry that cannot be removed does not stop the removal of the others.
    for entry in disk.list(dir)? {
        let path = dir.join(&entry.name);
        let removed = if entry.is_dir {
            remove_inner_folder(disk, &path)
        } else {
            disk.remove(&path)
        };
        outcome = outcome.and(removed);
    }
    outcome?;

    // The folder itself may be a link, if a partition was moved to another volume by hand.
    match disk.remove_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => disk.remove(dir),
        removed => removed,
    }
}

/// Removes an entry that is listed as a folder. Only a real folder is refused as not empty, so no link is followed.
fn remove_inner_folder(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => remove_tree(disk, path),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => disk.remove(path),
        removed => removed,
    }
}

/// Copies a file's content into an empty file, and syncs that.
fn copy_file(from: &dyn File, to: &dyn File) -> io::Result<()> {
    let mut buffer = vec![0; from.size()?.min(crate::bounds::LINK_COPY_BYTES as u64) as usize];
    let mut position = 0;
    loop {
        let count = read_up_to_at(from, &mut buffer, position)?;
        if count == 0 {
            return to.sync_data();
        }
        write_all_at(to, &mut [IoSlice::new(&buffer[..count])], position)?;
        position += count as u64;
    }
}

/// The whole content of a file of at most `size_max` bytes.
pub fn read_file(disk: &dyn Disk, path: &Path, size_max: u64) -> io::Result<Vec<u8>> {
    let file = disk.open(path, Access::Read)?;
    let size = file.size()?;
    if size > size_max {
        let message = format!("the file has {size} bytes, more than the limit of {size_max}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }

    let mut content = vec![0; size as usize];
    let read = read_up_to_at(&*file, &mut content, 0)?;
    content.truncate(read);
    Ok(content)
}

/// Replaces a file's content in one step: a temporary file beside it is written, then renamed over it.
/// With `sync`, content and name are durable on return.
pub fn replace_file(disk: &dyn Disk, path: &Path, content: &[u8], sync: bool) -> io::Result<()> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".tmp");
    replace_file_via(disk, &path.with_file_name(name), path, content, sync)
}

/// Does what [`replace_file`] does, with a temporary file of the caller's choice.
pub(crate) fn replace_file_via(
    disk: &dyn Disk,
    temporary: &Path,
    path: &Path,
    content: &[u8],
    sync: bool,
) -> io::Result<()> {
    let file = disk.open(temporary, Access::Create)?;

    // Only a file that an earlier attempt has left is truncated, because ext4 writes a truncated
    // file to the device as soon as it is closed.
    if file.size()? > 0 {
        file.set_size(0)?;
    }
    write_all_at(&*file, &mut [IoSlice::new(content)], 0)?;
    if sync {
        file.sync_data()?;
    }

    disk.rename(temporary, path)?;
    match path.parent() {
        Some(dir) if sync => disk.sync_dir(dir),
        _ => Ok(()),
    }
}
