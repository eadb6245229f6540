//! Reads the integers and strings of MySQL's packets and binlog events. No read passes the end of the bytes.

use klamm_connect_api::Error;

/// The bytes end early or hold what they cannot.
#[derive(Debug, PartialEq)]
pub(crate) struct DecodeError;

impl From<DecodeError> for Error {
    fn from(_: DecodeError) -> Self {
        Self::new("the server sent a malformed packet or binlog event")
    }
}

/// The bytes that have not been read yet.
#[derive(Clone, Copy)]
pub(crate) struct Cursor<'a>(pub(crate) &'a [u8]);

impl<'a> Cursor<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        self.0.split_off(..count).ok_or(DecodeError)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.take(N)?.try_into().map_err(|_| DecodeError)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, DecodeError> {
        self.0.split_off_first().copied().ok_or(DecodeError)
    }

    /// Reads an integer of up to eight bytes, the lowest first.
    pub(crate) fn little(&mut self, width: usize) -> Result<u64, DecodeError> {
        Ok(self
            .take(width)?
            .iter()
            .rev()
            .fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    pub(crate) fn signed(&mut self, width: usize) -> Result<i64, DecodeError> {
        let unused = 64 - 8 * width;
        Ok((self.little(width)? << unused) as i64 >> unused)
    }

    /// Reads an integer of up to eight bytes, the highest first.
    pub(crate) fn big(&mut self, width: usize) -> Result<u64, DecodeError> {
        Ok(self
            .take(width)?
            .iter()
            .fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// Reads the protocol's length-encoded integer.
    pub(crate) fn packed(&mut self) -> Result<usize, DecodeError> {
        Ok(match self.byte()? {
            small @ ..=250 => small.into(),
            252 => self.little(2)? as usize,
            253 => self.little(3)? as usize,
            254 => self.little(8)? as usize,
            _ => return Err(DecodeError),
        })
    }

    /// Reads the integer of MySQL 8.3's serialization, whose lowest bits count its further bytes.
    pub(crate) fn varying(&mut self) -> Result<u64, DecodeError> {
        match self.0.first().ok_or(DecodeError)?.trailing_ones() as usize + 1 {
            9 => self.take(1).and_then(|_| self.little(8)),
            width => Ok(self.little(width)? >> width),
        }
    }

    /// Reads bytes that follow their length-encoded count.
    pub(crate) fn counted(&mut self) -> Result<&'a [u8], DecodeError> {
        let count = self.packed()?;
        self.take(count)
    }

    /// Reads bytes that follow their count, which has `width` bytes.
    pub(crate) fn prefixed(&mut self, width: usize) -> Result<&'a [u8], DecodeError> {
        let count = self.little(width)?;
        self.take(count as usize)
    }

    /// Reads up to a zero byte, or to the end.
    pub(crate) fn terminated(&mut self) -> &'a [u8] {
        let mut parts = self.0.splitn(2, |byte| *byte == 0);
        let text = parts.next().unwrap_or_default();
        self.0 = parts.next().unwrap_or_default();
        text
    }
}

/// Returns a name or message of the server as text.
pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Whether a bit of a bitmap is set, the lowest bit first.
pub(crate) fn is_set(bitmap: &[u8], index: usize) -> bool {
    bitmap
        .get(index / 8)
        .is_some_and(|byte| byte >> (index % 8) & 1 == 1)
}
