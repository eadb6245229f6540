//! The send queue: bytes from memory with slices of files between them.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, ready};

use crate::{FileSlice, Stream};

/// The memory kept by an outbound buffer that has nothing to send.
const IDLE_BYTES_MAX: usize = 16 * 1024;
/// Bytes of files that are sent before the thread's other connections get their turn. Longer turns save CPU
/// and delay those connections.
const TURN_BYTES: usize = 256 * 1024;
/// The same for `sendfile`, where a byte takes less time.
const SENDFILE_TURN_BYTES: usize = 2 * TURN_BYTES;
/// Slices up to this size are copied into the queue. That is cheaper than a `sendfile` and a packet for each.
const COPIED_SLICE_BYTES_MAX: usize = 16 * 1024;
/// Slices are copied only while the queue stays within this size, so a slow consumer holds little memory.
const COPIED_BYTES_MAX: usize = 256 * 1024;

/// Sent bytes that a queue may keep although it never becomes empty.
const SENT_BYTES_MAX: usize = 256 * 1024;

/// A queue of bytes and file slices, sent in order.
#[derive(Default)]
pub struct Outbound {
    bytes: Vec<u8>,
    sent: usize,
    /// Slices, each with the index in `bytes` before which it goes.
    slices: VecDeque<(usize, FileSlice)>,
    slice_bytes: usize,
}

impl Outbound {
    /// Queues bytes.
    pub fn push_bytes(&mut self, bytes: &[u8]) {
        if self.sent > SENT_BYTES_MAX.max(self.pending_memory_bytes()) {
            self.drop_sent();
        }
        self.bytes.extend_from_slice(bytes);
    }

    /// Queues a part of a file. A small one may be read at once.
    pub fn push_slice(&mut self, slice: FileSlice) {
        if slice.length > 0 && !self.try_copy(&slice) {
            self.push_slice_unread(slice);
        }
    }

    /// Queues a part of a file that takes no memory until it is sent.
    #[doc(hidden)]
    pub fn push_slice_unread(&mut self, slice: FileSlice) {
        if slice.length > 0 {
            self.slice_bytes += slice.length;
            self.slices.push_back((self.bytes.len(), slice));
        }
    }

    /// Returns the number of bytes that wait to be sent.
    pub fn pending_bytes(&self) -> usize {
        self.pending_memory_bytes() + self.slice_bytes
    }

    /// Returns the part of [`Outbound::pending_bytes`] that is held in memory.
    pub fn pending_memory_bytes(&self) -> usize {
        self.bytes.len() - self.sent
    }

    /// Returns whether nothing is waiting to be sent.
    pub fn is_empty(&self) -> bool {
        self.pending_bytes() == 0
    }

    /// Sends until everything is sent. It yields to other tasks after each turn of bytes from
    /// files.
    ///
    /// # Errors
    /// Those of the socket or the file; `UnexpectedEof` when a file is shorter than its slice. The connection
    /// is of no use afterwards, because the peer cannot tell where the next answer begins.
    pub fn poll_send(&mut self, stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.slices.is_empty() {
            return self.poll_turn(stream, cx);
        }

        // Every `sendfile` would end with a packet of its own. The cork never stays while the task waits: a
        // small send buffer could fill with less than a packet.
        stream.set_corked(true);
        let sent = self.poll_turn(stream, cx);
        stream.set_corked(false);
        sent
    }

    /// Returns whether the slice was copied. If it cannot be read, sending it reports the error.
    fn try_copy(&mut self, slice: &FileSlice) -> bool {
        let start = self.bytes.len();
        if slice.length > COPIED_SLICE_BYTES_MAX || start + slice.length > COPIED_BYTES_MAX {
            return false;
        }

        self.bytes.resize(start + slice.length, 0);
        let read = slice
            .source
            .read_at(&mut self.bytes[start..], slice.position);
        let is_whole = read.is_ok_and(|count| count == slice.length);
        if !is_whole {
            self.bytes.truncate(start);
        }
        is_whole
    }

    /// Sends bytes and slices in their order, until all are sent or the turn's bytes of files are
    /// used up.
    fn poll_turn(&mut self, stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let has_descriptor = self
            .slices
            .front()
            .is_some_and(|(_, slice)| slice.source.as_fd().is_some());
        let is_sendfile = has_descriptor && matches!(stream, Stream::Tcp(_));
        let mut turn_bytes = if is_sendfile {
            SENDFILE_TURN_BYTES
        } else {
            TURN_BYTES
        };

        loop {
            let boundary = self.slices.front().map_or(self.bytes.len(), |(at, _)| *at);
            if self.sent < boundary {
                // `more` tells the stream that further bytes follow at once, so it need not send a packet yet.
                let more = boundary < self.bytes.len() || !self.slices.is_empty();
                self.sent += ready!(stream.poll_write(cx, &self.bytes[self.sent..boundary], more))?;
            } else if let Some((_, slice)) = self.slices.front_mut() {
                if turn_bytes == 0 {
                    return yield_turn(cx);
                }
                let count = ready!(stream.poll_write_file(cx, slice, turn_bytes))?;
                turn_bytes -= count;
                // No bytes are written only if the file ends before the slice does.
                if count == 0 {
                    return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
                }

                slice.position += count as u64;
                slice.length -= count;
                self.slice_bytes -= count;
                if slice.length == 0 {
                    self.slices.pop_front();
                }
            } else {
                break;
            }
        }

        self.reset();
        stream.poll_flush(cx)
    }

    fn drop_sent(&mut self) {
        self.bytes.drain(..self.sent);
        for (at, _) in &mut self.slices {
            *at -= self.sent;
        }
        self.sent = 0;
    }

    fn reset(&mut self) {
        self.sent = 0;
        self.bytes.clear();
        self.bytes.shrink_to(IDLE_BYTES_MAX);
        self.slices.shrink_to(16);
    }
}

/// Yields, and has the task woken when the thread has looked at its other connections.
fn yield_turn<T>(cx: &mut Context<'_>) -> Poll<T> {
    // The runtime wakes a task that yields once it has polled the sockets, even if the yielding
    // future is dropped.
    let _ = pin!(tokio::task::yield_now()).poll(cx);
    Poll::Pending
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Write;
    use std::os::fd::AsFd;
    use std::os::fd::BorrowedFd;
    use std::os::unix::fs::FileExt;
    use std::sync::Arc;

    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::{FileSource, Network, SocketBuffers, TcpNetwork};

    /// A file, and the descriptor that it is to be sent from.
    struct RealFile(File, Option<File>);

    /// What a file has for `sendfile`.
    #[derive(Clone, Copy)]
    enum Descriptor {
        Its,
        /// One that the kernel refuses to send from, as on file systems without `sendfile`.
        Refused,
        None,
    }

    impl FileSource for RealFile {
        fn is_cached(&self, _position: u64, _length: usize) -> bool {
            true
        }
        fn prefetch(&self, _position: u64, _length: usize) {}
        fn as_fd(&self) -> Option<BorrowedFd<'_>> {
            self.1.as_ref().map(File::as_fd)
        }
        fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
            self.0.read_at(buffer, position)
        }
    }

    /// Bytes in memory, in pieces of 100,000. Only a slice that is small enough to be queued is read.
    struct InMemory(Vec<u8>);

    impl FileSource for InMemory {
        fn is_cached(&self, _position: u64, _length: usize) -> bool {
            true
        }
        fn prefetch(&self, _position: u64, _length: usize) {}
        fn as_fd(&self) -> Option<BorrowedFd<'_>> {
            None
        }
        fn in_memory(&self, position: u64) -> Option<&[u8]> {
            let piece = self.0.chunks(100_000).nth(position as usize / 100_000)?;
            piece.get(position as usize % 100_000..)
        }
        fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
            assert!(
                buffer.len() <= COPIED_SLICE_BYTES_MAX,
                "{} bytes are copied",
                buffer.len()
            );
            io::Read::read(&mut &self.0[position as usize..], buffer)
        }
    }

    fn file_of(bytes: &[u8], descriptor: Descriptor) -> Arc<dyn FileSource> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        let descriptor = match descriptor {
            Descriptor::Its => Some(file.try_clone().unwrap()),
            Descriptor::Refused => Some(File::open("/").unwrap()),
            Descriptor::None => None,
        };
        Arc::new(RealFile(file, descriptor))
    }

    #[test]
    fn a_queue_that_never_empties_forgets_what_it_has_sent() {
        let mut outbound = Outbound::default();
        outbound.push_bytes(&vec![1; 2 * SENT_BYTES_MAX]);
        outbound.push_slice_unread(FileSlice {
            source: Arc::new(InMemory(vec![2; 10])),
            position: 0,
            length: 10,
        });
        outbound.sent = 2 * SENT_BYTES_MAX - 3;

        outbound.push_bytes(&[3]);
        assert_eq!(outbound.bytes, [1, 1, 1, 3]);
        assert_eq!((outbound.sent, outbound.slices[0].0), (0, 3));
    }

    /// Queues memory, file, memory, file and returns it with the bytes that must arrive.
    fn mixed(descriptor: Descriptor) -> (Outbound, Vec<u8>) {
        let content: Vec<u8> = (0..500_000_u32).map(|at| (at % 251) as u8).collect();
        let source = file_of(&content, descriptor);
        let mut outbound = Outbound::default();
        outbound.push_bytes(b"head");
        outbound.push_slice(FileSlice {
            source: source.clone(),
            position: 1000,
            length: 400_000,
        });
        outbound.push_bytes(b"middle");
        outbound.push_slice(FileSlice {
            source: source.clone(),
            position: 0,
            length: 0,
        });
        outbound.push_slice(FileSlice {
            source,
            position: 499_990,
            length: 10,
        });
        outbound.push_bytes(b"tail");
        let expected = [
            b"head",
            &content[1000..401_000],
            b"middle",
            &content[499_990..],
            b"tail",
        ]
        .concat();
        assert_eq!(outbound.pending_bytes(), expected.len());
        (outbound, expected)
    }

    /// Returns the bytes that arrive, and checks that the socket is never left corked.
    async fn through_socket(mut outbound: Outbound) -> Vec<u8> {
        let mut listener = TcpNetwork
            .listen("127.0.0.1:0".parse().unwrap(), 16)
            .await
            .unwrap();
        let mut client = tokio::net::TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let mut server = listener
            .accept()
            .await
            .unwrap()
            .attach(SocketBuffers::default())
            .unwrap();
        let mut received = vec![0; outbound.pending_bytes()];
        let send = std::future::poll_fn(|cx| {
            let sent = outbound.poll_send(&mut server, cx);
            #[cfg(target_os = "linux")]
            {
                let Stream::Tcp(socket) = &server else {
                    panic!("not a kernel socket")
                };
                assert_eq!(rustix::net::sockopt::tcp_cork(socket), Ok(false));
            }
            sent
        });
        tokio::try_join!(send, client.read_exact(&mut received)).unwrap();
        assert!(outbound.is_empty());
        received
    }

    #[tokio::test]
    async fn sends_memory_and_files_in_order() {
        for descriptor in [Descriptor::Its, Descriptor::Refused, Descriptor::None] {
            let (outbound, expected) = mixed(descriptor);
            assert!(through_socket(outbound).await == expected);
        }
    }

    #[tokio::test]
    async fn a_slice_in_memory_is_sent_without_a_copy() {
        let content: Vec<u8> = (0..900_000_u32).map(|at| (at % 251) as u8).collect();
        let source = Arc::new(InMemory(content.clone()));
        let mut outbound = Outbound::default();
        outbound.push_slice(FileSlice {
            source,
            position: 1000,
            length: 750_000,
        });
        outbound.push_bytes(b"tail");
        assert!(through_socket(outbound).await == [&content[1000..751_000], b"tail"].concat());
    }

    #[tokio::test]
    async fn small_slices_are_copied_up_to_a_bound() {
        let content: Vec<u8> = (0..2_000_000_u32).map(|at| (at % 251) as u8).collect();
        let source = file_of(&content, Descriptor::Its);
        let mut outbound = Outbound::default();
        for position in (0..2_000_000).step_by(10_000) {
            outbound.push_slice(FileSlice {
                source: source.clone(),
                position,
                length: 10_000,
            });
        }
        assert_eq!(
            outbound.pending_memory_bytes(),
            COPIED_BYTES_MAX / 10_000 * 10_000
        );
        assert!(through_socket(outbound).await == content);
    }

    #[tokio::test]
    async fn sends_over_streams_that_are_not_sockets() {
        let (near, mut far) = tokio::io::duplex(1000);
        let mut stream = Stream::Other(Box::new(near));
        let (mut outbound, expected) = mixed(Descriptor::Its);
        let mut received = vec![0; expected.len()];
        let send = std::future::poll_fn(|cx| outbound.poll_send(&mut stream, cx));
        let (sent, read) = tokio::join!(send, far.read_exact(&mut received));
        sent.unwrap();
        read.unwrap();
        assert!(received == expected);
    }

    #[tokio::test]
    async fn others_get_their_turn_between_pieces_of_a_file() {
        let (near, mut far) = tokio::io::duplex(1 << 20);
        let mut stream = Stream::Other(Box::new(near));
        let (mut outbound, expected) = mixed(Descriptor::Its);
        let first =
            std::future::poll_fn(|cx| Poll::Ready(outbound.poll_send(&mut stream, cx))).await;
        assert!(first.is_pending());
        assert_eq!(
            outbound.pending_bytes(),
            expected.len() - "head".len() - TURN_BYTES
        );
        std::future::poll_fn(|cx| outbound.poll_send(&mut stream, cx))
            .await
            .unwrap();
        let mut received = vec![0; expected.len()];
        far.read_exact(&mut received).await.unwrap();
        assert!(received == expected);
    }

    #[tokio::test]
    async fn a_file_that_ends_early_is_an_error() {
        let (near, _far) = tokio::io::duplex(1000);
        let mut stream = Stream::Other(Box::new(near));
        let mut outbound = Outbound::default();
        outbound.push_slice(FileSlice {
            source: file_of(b"short", Descriptor::Its),
            position: 0,
            length: 6,
        });
        let sent = std::future::poll_fn(|cx| outbound.poll_send(&mut stream, cx)).await;
        assert_eq!(sent.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
