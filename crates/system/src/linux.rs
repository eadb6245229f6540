//! Linux's own calls for files, sockets and threads.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{Advice, FallocateFlags, FsWord};
use rustix::io::{Errno, ReadWriteFlags};
use rustix::net::{SendFlags, sockopt};

/// The first kernel version in which syncing a volume reports writes that failed.
const VOLUME_SYNC_SINCE: (u32, u32) = (5, 8);
/// The type of FUSE file systems. The kernel does not pass a sync of the volume on to most of them.
const FUSE_MAGIC: FsWord = 0x6573_5546;

/// Makes all writes to the volume of this folder durable.
pub fn sync_volume(folder: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(folder)?)
}

/// Returns whether [`sync_volume`] makes the writes below this path durable, and fails if one was lost.
pub fn syncs_volume(path: &Path) -> bool {
    // A directory that does not exist yet will be on the volume of its nearest ancestor.
    let mut ancestors = path.ancestors();
    let volume = ancestors.find_map(|ancestor| rustix::fs::statfs(ancestor).ok());
    let is_fuse = volume.is_some_and(|volume| volume.f_type == FUSE_MAGIC);
    let kernel = kernel_version(&rustix::system::uname().release().to_string_lossy());
    !is_fuse && kernel >= VOLUME_SYNC_SINCE
}

/// Returns the first two numbers of a kernel's release, as in `5.15.0-91-generic`.
fn kernel_version(release: &str) -> (u32, u32) {
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map(|number| number.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

/// Reads from the page cache alone. Fails with `WouldBlock` if the first page is not there, and with another error
/// if the file system cannot tell.
pub fn read_cached(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let parts = &mut [IoSliceMut::new(buffer)];
    match rustix::io::preadv2(file, parts, position, ReadWriteFlags::NOWAIT)? {
        // Linux 5.9 and 5.10 may return 0 bytes in place of the error.
        0 if position < file.metadata()?.len() => Err(io::ErrorKind::WouldBlock.into()),
        count => Ok(count),
    }
}

/// Begins to read a range into the page cache. It is only a hint.
pub fn prefetch(file: &File, position: u64, length: u64) {
    let _ = rustix::fs::fadvise(file, position, NonZeroU64::new(length), Advice::WillNeed);
}

/// Drops the unchanged pages of a range from the page cache. It is only a hint.
pub fn evict(file: &File, position: u64, length: u64) {
    let _ = rustix::fs::fadvise(file, position, NonZeroU64::new(length), Advice::DontNeed);
}

/// Drops the pages of a file that Linux counts as written, so that later reads show what the device has.
pub fn forget_cached(file: &File) {
    let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
}

/// Reserves blocks after a file's end. It is only a hint, since the append reports a disk that is
/// full.
///
/// Only on ext4, which otherwise accounts for every appended block by itself, and never from the last tenth of a
/// volume. XFS reserves ahead by itself, and Btrfs would stop compressing.
pub fn reserve(file: &File, position: u64, length: u64) {
    const EXT4: FsWord = 0xef53;
    if rustix::fs::fstatfs(file)
        .is_ok_and(|volume| volume.f_type == EXT4 && volume.f_bavail > volume.f_blocks / 10)
    {
        let _ = rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, position, length);
    }
}

/// Sends some of `bytes`. `more` says that something follows at once, so that a packet need not leave yet.
#[inline]
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8], more: bool) -> io::Result<usize> {
    let flags = if more {
        SendFlags::MORE | SendFlags::NOSIGNAL
    } else {
        SendFlags::NOSIGNAL
    };
    Ok(rustix::net::send(socket, bytes, flags)?)
}

/// Sends some of `parts` with one call.
#[inline]
pub fn send_vectored(socket: BorrowedFd<'_>, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    Ok(rustix::net::sendmsg(
        socket,
        parts,
        &mut Default::default(),
        SendFlags::NOSIGNAL,
    )?)
}

/// Sends some of a file's range from the page cache. After [`io::ErrorKind::Unsupported`] the caller has to copy.
#[inline]
pub fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    mut position: u64,
    length: usize,
) -> io::Result<usize> {
    match rustix::fs::sendfile(socket, file, Some(&mut position), length) {
        // The manual page gives both for a file system without this call.
        Err(Errno::INVAL | Errno::NOSYS) => Err(io::ErrorKind::Unsupported.into()),
        sent => Ok(sent?),
    }
}

/// A corked socket sends only full packets, and removing the cork sends the rest. It is only a hint.
pub fn set_corked(socket: BorrowedFd<'_>, is_corked: bool) {
    let _ = sockopt::set_tcp_cork(socket, is_corked);
}

/// Makes the kernel end a connection whose peer takes none of the sent bytes for `limit`.
pub fn limit_blocked_writes(socket: BorrowedFd<'_>, limit: Duration) -> io::Result<()> {
    Ok(sockopt::set_tcp_user_timeout(
        socket,
        limit.as_millis() as u32,
    )?)
}

/// Permanently lets other threads run before the calling one. The threads that it starts inherit
/// that.
pub fn lower_thread_priority() {
    /// Such a thread still gets a quarter of a core that it shares with a busy one.
    const NICENESS: i32 = 5;
    let _ = rustix::process::nice(NICENESS);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_calling_thread_gets_a_lower_priority() {
        const NICEST: i32 = 19;
        let niceness = || rustix::process::nice(0).unwrap();
        let before = niceness();
        let lowered = std::thread::spawn(move || {
            lower_thread_priority();
            niceness()
        });
        assert_eq!(
            (lowered.join().unwrap(), niceness()),
            ((before + 5).min(NICEST), before)
        );
    }

    #[test]
    fn kernels_are_told_by_their_first_two_numbers() {
        assert_eq!(kernel_version("5.15.0-91-generic"), (5, 15));
        assert_eq!(kernel_version("4.18.0-553.el8_10.x86_64"), (4, 18));
        assert_eq!(kernel_version("6"), (6, 0));
        assert_eq!(kernel_version(""), (0, 0));
    }
}
