//! The fallback for other Unix systems, such as macOS. It uses only POSIX's calls.
//!
//! Windows gets the calls on sockets, which are all that the client needs.

use std::fs::File;
use std::io::{self, IoSlice};
use std::time::Duration;

use rustix::fd::BorrowedFd;

/// Makes all writes to all volumes durable. Syncing the folder afterwards empties its drive's cache.
#[cfg(unix)]
pub fn sync_volume(folder: &File) -> io::Result<()> {
    rustix::fs::sync();
    folder.sync_all()
}

/// [`sync_volume`] reports no lost write, so files have to be synced one by one.
#[cfg(unix)]
pub fn syncs_volume(_path: &std::path::Path) -> bool {
    false
}

/// Does nothing, since the priority would be that of the whole process.
pub fn lower_thread_priority() {}

/// Fails, since the system cannot tell what is cached.
pub fn read_cached(_file: &File, _buffer: &mut [u8], _position: u64) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Drops the hint.
pub fn prefetch(_file: &File, _position: u64, _length: u64) {}

/// Drops the hint.
pub fn evict(_file: &File, _position: u64, _length: u64) {}

/// Keeps the cache as it is.
pub fn forget_cached(_file: &File) {}

/// Drops the hint.
pub fn reserve(_file: &File, _position: u64, _length: u64) {}

/// Sends some of `bytes`. A closed peer raises no signal, because Rust's programs ignore SIGPIPE.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8], _more: bool) -> io::Result<usize> {
    Ok(rustix::io::write(socket, bytes)?)
}

/// Sends some of `parts` with one call.
#[cfg(unix)]
pub fn send_vectored(socket: BorrowedFd<'_>, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    Ok(rustix::io::writev(socket, parts)?)
}

/// Sends some of the first part that has bytes.
#[cfg(windows)]
pub fn send_vectored(socket: BorrowedFd<'_>, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    parts
        .iter()
        .find(|part| !part.is_empty())
        .map_or(Ok(0), |part| send(socket, part, false))
}

/// Always fails with [`io::ErrorKind::Unsupported`], so the caller copies.
pub fn send_file(
    _socket: BorrowedFd<'_>,
    _file: BorrowedFd<'_>,
    _position: u64,
    _length: usize,
) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Drops the hint.
pub fn set_corked(_socket: BorrowedFd<'_>, _is_corked: bool) {}

/// Leaves a peer that takes no bytes to the system's own limit.
pub fn limit_blocked_writes(_socket: BorrowedFd<'_>, _limit: Duration) -> io::Result<()> {
    Ok(())
}

#[cfg(all(test, unix))]
mod tests {
    use std::io::Read;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn bytes_arrive_in_order_and_a_file_is_left_to_the_caller() {
        let (sender, mut receiver) = UnixStream::pair().unwrap();
        assert_eq!(send(sender.as_fd(), b"ab", true).unwrap(), 2);
        assert_eq!(
            send_vectored(sender.as_fd(), &[IoSlice::new(b"c"), IoSlice::new(b"de")]).unwrap(),
            3
        );
        let file = tempfile::tempfile().unwrap();
        assert_eq!(
            send_file(sender.as_fd(), file.as_fd(), 0, 1)
                .unwrap_err()
                .kind(),
            io::ErrorKind::Unsupported
        );
        drop(sender);
        let mut received = String::new();
        receiver.read_to_string(&mut received).unwrap();
        assert_eq!(received, "abcde");
    }
}
