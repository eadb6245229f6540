//! One connection's two-way byte stream.

mod encrypted;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use rustix::fd::AsFd;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

pub use self::encrypted::TlsStream;
use crate::FileSlice;

/// The traits that any other kind of connection, such as a simulated one, must have.
pub trait AsyncStream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> AsyncStream for T {}

/// A connection. TCP is a variant of its own because it alone can send from the page cache.
pub enum Stream {
    /// A kernel socket. It is shared only with [`Cutter`]s, for the moment of a cut.
    Tcp(Arc<TcpStream>),
    /// A TLS session over one of the others.
    Tls(Box<TlsStream>),
    /// Anything else.
    Other(Box<dyn AsyncStream>),
}

/// Ends a connection from another thread than the one that serves it, which may be stuck.
#[derive(Clone)]
pub struct Cutter(Arc<dyn Fn() + Send + Sync>);

impl Cutter {
    /// Returns the cutter of a connection that is no kernel socket.
    pub fn new(cut: impl Fn() + Send + Sync + 'static) -> Self {
        Self(Arc::new(cut))
    }

    pub(crate) fn of_socket(socket: Weak<impl AsFd + Send + Sync + 'static>) -> Self {
        Self::new(move || {
            if let Some(socket) = socket.upgrade() {
                let _ = rustix::net::shutdown(socket.as_fd(), rustix::net::Shutdown::Both);
            }
        })
    }

    /// Shows the peer the end of the connection. Does nothing if it has ended already.
    pub fn cut(&self) {
        (self.0)();
    }
}

impl Stream {
    /// Returns the kernel socket under the stream, if it has one.
    pub fn socket(&self) -> Option<&Arc<TcpStream>> {
        match self {
            Stream::Tcp(socket) => Some(socket),
            Stream::Tls(stream) => stream.transport.socket(),
            Stream::Other(_) => None,
        }
    }

    /// Returns a cutter for a kernel socket. It works until [`Stream::move_to_this_thread`].
    pub fn cutter(&self) -> Option<Cutter> {
        self.socket()
            .map(|socket| Cutter::of_socket(Arc::downgrade(socket)))
    }

    /// Makes the current thread's runtime watch the socket, in place of the one that has done so
    /// until now.
    ///
    /// # Errors
    /// A runtime's poller may fail, or a cut may be under way. The connection is closed then.
    pub fn move_to_this_thread(&mut self) -> io::Result<()> {
        if let Stream::Tls(stream) = self {
            return stream.transport.move_to_this_thread();
        }
        *self = match std::mem::replace(self, Stream::Other(Box::new(tokio::io::empty()))) {
            Stream::Tcp(socket) => {
                let socket = Arc::into_inner(socket).ok_or(io::ErrorKind::ConnectionAborted)?;
                Stream::Tcp(Arc::new(TcpStream::from_std(socket.into_std()?)?))
            }
            other => other,
        };
        Ok(())
    }

    /// Reads into `buffer`; 0 means that the peer will send no more.
    ///
    /// After a read that did not fill the buffer, a socket is taken for empty without another call to see
    /// that it is.
    pub fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let mut read = ReadBuf::new(buffer);
        match self {
            Stream::Tcp(socket) => return poll_receive(socket, cx, read.initialized_mut()),
            Stream::Tls(stream) => return stream.poll_read(cx, read.initialized_mut()),
            Stream::Other(stream) => ready!(Pin::new(stream).poll_read(cx, &mut read))?,
        }
        Poll::Ready(Ok(read.filled().len()))
    }

    /// Sends some of `bytes`. `more` says that something follows at once, so that a packet need not leave
    /// yet. Call [`Stream::poll_flush`] after the last write.
    pub fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        bytes: &[u8],
        more: bool,
    ) -> Poll<io::Result<usize>> {
        match self {
            Stream::Tcp(socket) => poll_socket(socket, cx, |socket| {
                klamm_system::send(socket.as_fd(), bytes, more)
            }),
            Stream::Tls(stream) => stream.poll_write(cx, bytes),
            Stream::Other(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    /// Sends some of `parts`, with one system call on a socket.
    pub(crate) fn poll_write_vectored(
        &mut self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self {
            Stream::Tcp(socket) => poll_socket(socket, cx, |socket| {
                klamm_system::send_vectored(socket.as_fd(), parts)
            }),
            _ => self.poll_write(cx, parts.first().map_or(&[], |part| part), false),
        }
    }

    /// Sends some of a file's bytes, `bytes_max` at most; 0 means that the file ends before the slice does.
    pub fn poll_write_file(
        &mut self,
        cx: &mut Context<'_>,
        slice: &FileSlice,
        bytes_max: usize,
    ) -> Poll<io::Result<usize>> {
        let length = slice.length.min(bytes_max);
        match self {
            Stream::Tcp(socket) if slice.source.as_fd().is_some() => {
                match ready!(poll_socket(socket, cx, |socket| send_file(
                    socket, slice, length
                ))) {
                    Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                        self.poll_write_copied(cx, slice, length)
                    }
                    sent => Poll::Ready(sent),
                }
            }
            Stream::Tls(stream) => stream.poll_write_file(cx, slice, length),
            _ => match slice.source.in_memory(slice.position) {
                Some(bytes) => self.poll_write(cx, &bytes[..length.min(bytes.len())], false),
                None => self.poll_write_copied(cx, slice, length),
            },
        }
    }

    /// A corked socket sends only full packets. Removing the cork sends the rest.
    pub(crate) fn set_corked(&self, is_corked: bool) {
        if let Stream::Tcp(socket) = self {
            klamm_system::set_corked(socket.as_fd(), is_corked);
        }
    }

    /// Returns whether written bytes still wait for [`Stream::poll_flush`].
    pub fn has_unsent(&self) -> bool {
        matches!(self, Stream::Tls(stream) if stream.has_unsent())
    }

    /// Waits until nothing is left in a user-space buffer of the stream. A kernel socket has none.
    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Stream::Tcp(_) => Poll::Ready(Ok(())),
            Stream::Tls(stream) => stream.poll_flush(cx),
            Stream::Other(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    /// Sends a part of a file by one bounded copy through memory, for streams without `sendfile`.
    fn poll_write_copied(
        &mut self,
        cx: &mut Context<'_>,
        slice: &FileSlice,
        length: usize,
    ) -> Poll<io::Result<usize>> {
        const COPY_BYTES_MAX: usize = 64 * 1024;
        let mut buffer = vec![0; length.min(COPY_BYTES_MAX)];
        let count = slice.source.read_at(&mut buffer, slice.position)?;
        self.poll_write(cx, &buffer[..count], false)
    }
}

fn poll_receive(
    socket: &TcpStream,
    cx: &mut Context<'_>,
    buffer: &mut [u8],
) -> Poll<io::Result<usize>> {
    loop {
        ready!(socket.poll_read_ready(cx))?;
        let mut received = None;
        let tried = socket.try_io(Interest::READABLE, || {
            let count = *received.insert(rustix::io::read(socket, &mut *buffer)?);
            // This error makes the runtime take the socket for empty, which it is after a short read.
            if count > 0 && count < buffer.len() {
                Err(io::ErrorKind::WouldBlock.into())
            } else {
                Ok(())
            }
        });

        match (received, tried) {
            (Some(count), _) => return Poll::Ready(Ok(count)),
            (None, Err(error)) if error.kind() != io::ErrorKind::WouldBlock => {
                return Poll::Ready(Err(error));
            }
            (None, _) => {}
        }
    }
}

fn poll_socket(
    socket: &TcpStream,
    cx: &mut Context<'_>,
    mut write: impl FnMut(&TcpStream) -> io::Result<usize>,
) -> Poll<io::Result<usize>> {
    loop {
        ready!(socket.poll_write_ready(cx))?;
        match socket.try_io(Interest::WRITABLE, || write(socket)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            done => return Poll::Ready(done),
        }
    }
}

fn send_file(socket: &TcpStream, slice: &FileSlice, length: usize) -> io::Result<usize> {
    let file = slice.source.as_fd().ok_or(io::ErrorKind::Unsupported)?;
    klamm_system::send_file(socket.as_fd(), file, slice.position, length)
}
