//! Received bytes, cut into frames.
//!
//! A frame is an int32 size and that many bytes. The buffer grows only with what has arrived, so a
//! peer that announces 100 MiB and sends ten bytes costs ten bytes. A read goes only a little past
//! the end of a large frame, so that hardly any bytes are moved when the next frame starts.

use std::ops::Range;

use crate::BufferPool;

/// The smallest buffer that is read into.
const READ_BYTES_MIN: usize = 64 * 1024;
/// How far past the end of a large frame a read may go. Bytes past the end may have to be moved to the front
/// later.
const READ_PAST_FRAME_BYTES: usize = 4 * 1024;
/// Size of a frame's length prefix.
const PREFIX_BYTES: usize = 4;

/// A length prefix that no frame can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The prefix is negative.
    #[error("invalid frame size: {0} bytes")]
    NegativeSize(i32),
    /// The prefix exceeds the bound given to [`Inbound::new`].
    #[error(
        "frame size of {size} bytes exceeds the limit of {max} (socket.request.max.bytes){}",
        other_protocol(*size)
    )]
    TooLarge {
        /// What the prefix says.
        size: usize,
        /// The bound.
        max: usize,
    },
}

/// Returns a hint if the sender plainly speaks another protocol. The first bytes of those read as
/// huge sizes.
fn other_protocol(size: usize) -> &'static str {
    match &u32::try_from(size).unwrap_or(0).to_be_bytes() {
        b"GET " | b"HEAD" | b"POST" | b"PUT " | b"OPTI" => "; the client speaks HTTP",
        [0x16, 3, ..] => "; the client speaks TLS",
        _ => "",
    }
}

/// Receives bytes and cuts them into frames.
pub struct Inbound {
    pool: BufferPool,
    buffer: Vec<u8>,
    /// The index of the first byte that belongs to no handled frame.
    start: usize,
    /// The end of what was received.
    end: usize,
    frame_bytes_max: usize,
}

impl Inbound {
    /// Returns an empty buffer that refuses frames of more than `frame_bytes_max` bytes.
    pub fn new(pool: BufferPool, frame_bytes_max: usize) -> Self {
        Self {
            pool,
            buffer: Vec::new(),
            start: 0,
            end: 0,
            frame_bytes_max,
        }
    }

    /// Returns the buffer of a connection that has come from another thread with these
    /// [pending](Inbound::pending) bytes.
    pub fn resume(pool: BufferPool, frame_bytes_max: usize, pending: Vec<u8>) -> Self {
        let mut inbound = Self::new(pool, frame_bytes_max);
        if pending.is_empty() {
            return inbound;
        }

        // The buffer ends up in the pool, so it comes from there. A new one for each move would fill the pool.
        inbound.buffer = inbound.pool.take();
        inbound.end = pending.len();
        let room = inbound.buffer.len().max(inbound.end).max(READ_BYTES_MIN);
        inbound.buffer.resize(room, 0);
        inbound.buffer[..inbound.end].copy_from_slice(&pending);
        inbound
    }

    /// Returns the received bytes that belong to no handled frame.
    pub fn pending(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    /// Accepts frames of up to `frame_bytes_max` bytes from now on.
    pub fn allow_frames(&mut self, frame_bytes_max: usize) {
        self.frame_bytes_max = frame_bytes_max;
    }

    /// Returns the room for the next received bytes. It is never empty. Call [`Inbound::filled`]
    /// afterwards.
    ///
    /// # Errors
    /// As [`Inbound::next_frame`].
    pub fn spare(&mut self) -> Result<&mut [u8], FrameError> {
        if self.buffer.is_empty() {
            self.buffer = self.pool.take();
        }
        let wanted_end = self.wanted_end()?;
        if wanted_end > self.buffer.len() {
            self.make_room();
        }
        let end = wanted_end.clamp(self.end + 1, self.buffer.len());
        Ok(&mut self.buffer[self.end..end])
    }

    /// Notes that the first `count` bytes of [`Inbound::spare`] hold received bytes.
    pub fn filled(&mut self, count: usize) {
        self.end += count;
        debug_assert!(self.end <= self.buffer.len());
    }

    /// Cuts off the next complete frame and returns where its bytes lie (without the prefix), if it has
    /// arrived whole.
    ///
    /// # Errors
    /// When the length prefix cannot be that of a frame. The stream cannot be read further.
    pub fn next_frame(&mut self) -> Result<Option<Range<usize>>, FrameError> {
        let Some(size) = self.announced_size()? else {
            return Ok(None);
        };
        let from = self.start + PREFIX_BYTES;
        if self.end - from < size {
            return Ok(None);
        }
        self.start = from + size;
        Ok(Some(from..from + size))
    }

    /// Returns the bytes of a frame. They are valid until the next [`Inbound::spare`] or
    /// [`Inbound::release`].
    pub fn frame(&self, range: Range<usize>) -> &[u8] {
        &self.buffer[range]
    }

    /// Returns the number of received bytes that belong to no handled frame.
    pub fn pending_bytes(&self) -> usize {
        self.end - self.start
    }

    /// Gives the buffer back to the pool when nothing is left in it. Call when about to wait for more.
    pub fn release(&mut self) {
        if self.start == self.end {
            self.start = 0;
            self.end = 0;
            self.replace_buffer(Vec::new());
        }
    }

    /// Returns the size of the buffer.
    #[doc(hidden)]
    pub fn buffer_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Returns whether the buffer is far larger than a frame of `frame_bytes` needs.
    #[doc(hidden)]
    pub fn is_oversized_for(&self, frame_bytes: usize) -> bool {
        self.buffer.len() / 2 > frame_bytes.max(self.pending_bytes()).max(READ_BYTES_MIN)
    }

    /// Gives the buffer back, and keeps the pending bytes in one of just their size. The next read enlarges it.
    #[doc(hidden)]
    pub fn shrink_to_fit(&mut self) {
        if self.buffer.len() > self.pending_bytes() {
            let fitting = self.pending().to_vec();
            self.start = 0;
            self.end = fitting.len();
            self.replace_buffer(fitting);
        }
    }

    /// A buffer that has shrunk is freed, since it is too small to read into.
    fn replace_buffer(&mut self, buffer: Vec<u8>) {
        let replaced = std::mem::replace(&mut self.buffer, buffer);
        if replaced.len() >= READ_BYTES_MIN {
            self.pool.give(replaced);
        }
    }

    /// Returns the size in the next frame's prefix, once the prefix has arrived.
    fn announced_size(&self) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.buffer[self.start..self.end].first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };

        let size = i32::from_be_bytes(*prefix);
        let size = usize::try_from(size).map_err(|_| FrameError::NegativeSize(size))?;
        if size > self.frame_bytes_max {
            return Err(FrameError::TooLarge {
                size,
                max: self.frame_bytes_max,
            });
        }
        Ok(Some(size))
    }

    /// Returns how far the next read should go: `READ_BYTES_MIN` from the frame's start, or a
    /// little past the end of a large frame.
    fn wanted_end(&self) -> Result<usize, FrameError> {
        let plain = self.start + READ_BYTES_MIN;
        let Some(size) = self.announced_size()? else {
            return Ok(plain);
        };
        let frame_end = self.start + PREFIX_BYTES + size;
        Ok(plain.max(frame_end + READ_PAST_FRAME_BYTES))
    }

    /// Moves the pending bytes to the front. A buffer that is at least half full also grows, in
    /// proportion to the bytes that have arrived.
    fn make_room(&mut self) {
        self.buffer.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;

        let wanted = self.wanted_end().unwrap_or(READ_BYTES_MIN);
        if self.end * 2 >= self.buffer.len() || self.buffer.len() < READ_BYTES_MIN {
            let affordable = READ_BYTES_MIN.max(self.end * 4);
            self.buffer
                .resize(self.buffer.len().max(wanted.min(affordable)), 0);
        }
    }
}

impl Drop for Inbound {
    fn drop(&mut self) {
        self.replace_buffer(Vec::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feed(inbound: &mut Inbound, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let spare = inbound.spare().unwrap();
            let count = spare.len().min(bytes.len());
            spare[..count].copy_from_slice(&bytes[..count]);
            inbound.filled(count);
            bytes = &bytes[count..];
        }
    }

    fn frame_of(size: usize) -> Vec<u8> {
        let mut bytes = (size as u32).to_be_bytes().to_vec();
        bytes.extend((0..size).map(|at| at as u8));
        bytes
    }

    #[test]
    fn cuts_frames_wherever_the_reads_end() {
        for sizes in [
            &[0, 1, 2, 3][..],
            &[70_000, 5, 300_000, 65_532, 65_536],
            &[262_144; 5],
        ] {
            let stream: Vec<u8> = sizes.iter().flat_map(|&size| frame_of(size)).collect();
            for step in [1, 7, 4096, 65_536, 1_000_000]
                .into_iter()
                .filter(|&step| stream.len() / step < 100_000)
            {
                let mut inbound = Inbound::new(BufferPool::new(1 << 20), 1 << 20);
                let mut seen = Vec::new();
                for part in stream.chunks(step) {
                    let mut part = part;
                    while !part.is_empty() {
                        let spare = inbound.spare().unwrap();
                        let count = spare.len().min(part.len());
                        spare[..count].copy_from_slice(&part[..count]);
                        inbound.filled(count);
                        part = &part[count..];
                        while let Some(range) = inbound.next_frame().unwrap() {
                            let frame = inbound.frame(range);
                            assert!(frame.iter().enumerate().all(|(at, &byte)| byte == at as u8));
                            seen.push(frame.len());
                        }
                        inbound.release();
                    }
                }
                assert_eq!(seen, sizes, "step {step}");
            }
        }
    }

    #[test]
    fn an_announced_length_allocates_nothing() {
        let mut inbound = Inbound::new(BufferPool::new(0), 100 << 20);
        feed(&mut inbound, &(100_i32 << 20).to_be_bytes());
        inbound.spare().unwrap();
        assert!(
            inbound.buffer.len() <= READ_BYTES_MIN,
            "{}",
            inbound.buffer.len()
        );
        feed(&mut inbound, &vec![0; 1_000_000]);
        inbound.spare().unwrap();
        assert!(
            inbound.buffer.len() <= 4_100_000,
            "{}",
            inbound.buffer.len()
        );
    }

    #[test]
    fn impossible_prefixes_are_named() {
        for (prefix, error) in [
            (-1, FrameError::NegativeSize(-1)),
            (i32::MIN, FrameError::NegativeSize(i32::MIN)),
            (
                1001,
                FrameError::TooLarge {
                    size: 1001,
                    max: 1000,
                },
            ),
        ] {
            let mut inbound = Inbound::new(BufferPool::new(0), 1000);
            feed(&mut inbound, &i32::to_be_bytes(prefix));
            assert_eq!(inbound.next_frame(), Err(error));
        }
    }

    #[test]
    fn an_idle_connection_holds_no_buffer() {
        let pool = BufferPool::new(1 << 20);
        let mut inbound = Inbound::new(pool.clone(), 1000);
        feed(&mut inbound, &frame_of(10));
        inbound.next_frame().unwrap().unwrap();
        inbound.release();
        assert!(inbound.buffer.is_empty());
        assert_eq!(pool.take().len(), READ_BYTES_MIN);
    }

    #[test]
    fn connections_that_move_with_pending_bytes_share_one_buffer() {
        let pool = BufferPool::new(1 << 20);
        for size in [10, 100_000, 5, 10] {
            let inbound = Inbound::resume(pool.clone(), 1 << 20, frame_of(size));
            assert_eq!(inbound.pending(), frame_of(size));
        }

        assert!(!pool.take().is_empty());
        assert!(pool.take().is_empty());
    }

    #[test]
    fn a_buffer_that_shrinks_keeps_its_pending_bytes() {
        let received = [frame_of(500_000), frame_of(10)].concat();
        let mut inbound = Inbound::resume(BufferPool::new(1 << 20), 1 << 20, received);
        inbound.next_frame().unwrap().unwrap();

        assert!(inbound.is_oversized_for(10));
        inbound.shrink_to_fit();
        assert_eq!(inbound.buffer, frame_of(10));

        inbound.next_frame().unwrap().unwrap();
        assert_eq!(inbound.spare().unwrap().len(), READ_BYTES_MIN);
    }

    #[test]
    fn other_protocols_are_recognized() {
        let announced = |bytes: &[u8; 4]| {
            FrameError::TooLarge {
                size: u32::from_be_bytes(*bytes) as usize,
                max: 9,
            }
            .to_string()
        };
        assert!(announced(b"GET ").ends_with("; the client speaks HTTP"));
        assert!(announced(&[0x16, 3, 1, 2]).ends_with("; the client speaks TLS"));
        assert!(announced(&[0x10, 3, 1, 2]).ends_with("(socket.request.max.bytes)"));
    }
}
