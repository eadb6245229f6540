//! An encrypted connection.
//!
//! rustls reads 4 KiB at a time, which would cost a system call each. So ciphertext is read in large pieces
//! into a buffer of the thread, and files are read through the same buffer. An idle connection keeps none of
//! it.
//!
//! Writes are queued until a flush, so that a response's head and its records leave in one system call.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice, Read, Write};
use std::task::{Context, Poll, Waker, ready};

use rustls::Connection;
use rustls::pki_types::CertificateDer;

use crate::tls_failure::TlsFailure;
use crate::{FileSlice, Stream};

/// The most that is read or encrypted in one step. It fits a processor's second-level cache twice.
const STEP_BYTES: usize = 128 * 1024;
/// Queued bytes from which a write first waits for the socket. With a step, it bounds the memory that a slow
/// reader holds.
const QUEUED_BYTES_MAX: usize = 64 * 1024;
/// The most that is read at once from a peer that has not finished its handshake.
const HANDSHAKE_READ_BYTES: usize = 16 * 1024;

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; STEP_BYTES]);
}

/// A TLS session over another stream.
pub struct TlsStream {
    pub(super) transport: Stream,
    session: Connection,
    /// Ciphertext that was received after the reader's buffer was full.
    unread: Vec<u8>,
    /// Plaintext bytes queued since the last complete flush.
    queued_bytes: usize,
}

impl TlsStream {
    pub(crate) async fn handshake(
        transport: Stream,
        mut session: Connection,
    ) -> io::Result<Box<Self>> {
        session.set_buffer_limit(None);
        let mut stream = Box::new(Self {
            transport,
            session,
            unread: Vec::new(),
            queued_bytes: 0,
        });
        poll_fn(|cx| stream.poll_handshake(cx)).await?;
        Ok(stream)
    }

    pub(crate) fn peer_certificate(&self) -> Option<&CertificateDer<'static>> {
        self.session.peer_certificates()?.first()
    }

    pub(crate) fn has_unsent(&self) -> bool {
        self.session.wants_write()
    }

    /// Reads plaintext. An end without `close_notify` reads as an ordinary end: frames carry their
    /// length, so a cut cannot go unnoticed.
    pub(crate) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let unread = std::mem::take(&mut self.unread);
        let mut filled = self.decrypt(&unread, buffer)?;

        // With no plaintext left, rustls stops wanting to read only after `close_notify`.
        while filled == 0 && self.session.wants_read() {
            // Alerts and queued writes leave meanwhile. A broken socket shows in the read, after
            // the last bytes that the peer has sent.
            let _ = self.poll_flush(cx);
            match ready!(self.poll_receive(cx, buffer))? {
                Some(count) => filled = count,
                None => break,
            }
        }
        Poll::Ready(Ok(filled))
    }

    pub(crate) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_room(cx))?;
        Poll::Ready(self.encrypt(&bytes[..bytes.len().min(STEP_BYTES)]))
    }

    pub(crate) fn poll_write_file(
        &mut self,
        cx: &mut Context<'_>,
        slice: &FileSlice,
        length: usize,
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_room(cx))?;
        Poll::Ready(SCRATCH.with_borrow_mut(|scratch| {
            let count = slice
                .source
                .read_at(&mut scratch[..length.min(STEP_BYTES)], slice.position)?;
            self.encrypt(&scratch[..count])
        }))
    }

    pub(crate) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.session.wants_write() {
            match self.session.write_tls(&mut Sender {
                transport: &mut self.transport,
                cx,
            }) {
                Ok(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Poll::Pending,
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        self.queued_bytes = 0;
        self.transport.poll_flush(cx)
    }

    fn poll_handshake(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.poll_flush(cx))?;
            if !self.session.is_handshaking() {
                return Poll::Ready(Ok(()));
            }
            if !self.session.wants_read() || ready!(self.poll_receive(cx, &mut []))?.is_none() {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }

    fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.queued_bytes < QUEUED_BYTES_MAX {
            Poll::Ready(Ok(()))
        } else {
            self.poll_flush(cx)
        }
    }

    fn encrypt(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.session.writer().write(bytes)?;
        self.queued_bytes += count;
        Ok(count)
    }

    /// Reads the transport once. Returns how much plaintext that gave; `None` at the transport's end.
    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<Option<usize>>> {
        debug_assert!(self.unread.is_empty());
        SCRATCH.with_borrow_mut(|scratch| {
            let wanted = buffer.len().clamp(HANDSHAKE_READ_BYTES, STEP_BYTES);
            Poll::Ready(
                match ready!(self.transport.poll_read(cx, &mut scratch[..wanted]))? {
                    0 => Ok(None),
                    count => self.decrypt(&scratch[..count], buffer).map(Some),
                },
            )
        })
    }

    /// Fills `buffer` from the session and then from `ciphertext`, whose rest is kept.
    fn decrypt(&mut self, mut ciphertext: &[u8], buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        loop {
            // The reader's only error here is that it has nothing yet.
            filled += self
                .session
                .reader()
                .read(&mut buffer[filled..])
                .unwrap_or(0);

            let has_room = filled < buffer.len() || self.session.is_handshaking();
            if ciphertext.is_empty() || !has_room || self.session.read_tls(&mut ciphertext)? == 0 {
                self.unread = ciphertext.to_vec();
                return Ok(filled);
            }
            if let Err(error) = self.session.process_new_packets() {
                let is_server = matches!(self.session, Connection::Server(_));
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    TlsFailure { error, is_server },
                ));
            }
        }
    }
}

/// Sends `close_notify`, or the alert that tells the peer why it was refused, if the socket takes it at once.
impl Drop for TlsStream {
    fn drop(&mut self) {
        self.session.send_close_notify();
        let _ = self.poll_flush(&mut Context::from_waker(Waker::noop()));
    }
}

/// The transport as the non-blocking writer that rustls expects.
struct Sender<'s, 'c> {
    transport: &'s mut Stream,
    cx: &'s mut Context<'c>,
}

impl Write for Sender<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match self.transport.poll_write_vectored(self.cx, parts) {
            Poll::Ready(written) => written,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
