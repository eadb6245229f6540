//! Reading values from untrusted bytes.

use std::borrow::Cow;

use crate::{DecodeError, DecodeErrorKind, ErrorCode, Fixed, Records, Uuid};

/// The most elements of one array.
const ARRAY_ELEMENTS_MAX: usize = 1_000_000;
/// The longest string that Apache Kafka reads, in any version of any message.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;
/// The most elements of all arrays of a request together.
pub const REQUEST_ELEMENTS_MAX: usize = 1_000_000;
/// The greatest [`Reader::weight`] of a request.
pub const REQUEST_WEIGHT_MAX: usize = REQUEST_ELEMENTS_MAX * ELEMENT_WEIGHT_MIN;
/// An element weighs no less than this, which is more than the longest topic name.
pub const ELEMENT_WEIGHT_MIN: usize = 256;
/// The most tagged fields of one section.
const TAGGED_FIELDS_MAX: u32 = 10_000;
/// Decoded arrays may take this much memory for each byte read from. Structures are larger in memory than
/// on the wire (an empty string is 24 bytes for one), but in honest messages rarely ten times.
const MEMORY_PER_BYTE: usize = 16;
/// And this much besides, for small messages.
const MEMORY_BASE: usize = 64 * 1024;
/// How much of an array is allocated before its first element is read.
const FIRST_ALLOCATION: usize = 16 * 1024;

/// Reads values off the front of a slice.
///
/// Every length is checked against the bytes that remain before anything is allocated, and all arrays
/// together may take only a small multiple of the slice's length. Strings, bytes and records borrow.
///
/// Lengths come in two forms: plain (int16 or int32, null is negative) and, where `flex` is set, compact
/// (an unsigned varint of length + 1, null is 0).
#[derive(Debug, Clone)]
pub struct Reader<'a> {
    rest: &'a [u8],
    total: usize,
    memory_left: usize,
    source: Source,
    elements: usize,
    longest_string: usize,
}

/// Where the bytes come from, which decides their limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Unknown,
    Request,
    Stored,
}

impl<'a> Reader<'a> {
    /// Returns a reader of all of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        let memory_left = bytes
            .len()
            .saturating_mul(MEMORY_PER_BYTE)
            .saturating_add(MEMORY_BASE);
        let source = Source::Unknown;
        Self {
            rest: bytes,
            total: bytes.len(),
            memory_left,
            source,
            elements: 0,
            longest_string: 0,
        }
    }

    /// Returns a reader of a request, which also refuses strings that Kafka would not read, more
    /// elements than [`REQUEST_ELEMENTS_MAX`] and more weight than [`REQUEST_WEIGHT_MAX`].
    pub fn request(bytes: &'a [u8]) -> Self {
        Self {
            source: Source::Request,
            ..Self::new(bytes)
        }
    }

    /// Returns a reader of a record that a node has stored. Only the record's size bounds its
    /// arrays: a record that is refused would keep its whole log from being replayed.
    pub fn stored(bytes: &'a [u8]) -> Self {
        Self {
            source: Source::Stored,
            memory_left: usize::MAX,
            ..Self::new(bytes)
        }
    }

    /// Returns the number of array elements read so far times the longest string, or times
    /// [`ELEMENT_WEIGHT_MIN`]. This estimates the work of a request, since its handler may copy a name, such
    /// as a topic's or a group's, for each element.
    pub fn weight(&self) -> usize {
        self.elements
            .saturating_mul(self.longest_string.max(ELEMENT_WEIGHT_MIN))
    }

    fn check_request(&self) -> Result<(), DecodeError> {
        let kind = match self.source {
            Source::Unknown | Source::Stored => return Ok(()),
            _ if self.longest_string > STRING_BYTES_MAX => {
                DecodeErrorKind::StringTooLong(self.longest_string)
            }
            _ if self.weight() > REQUEST_WEIGHT_MAX => DecodeErrorKind::TooManyElements {
                count: self.elements,
                max: REQUEST_WEIGHT_MAX / self.longest_string.max(ELEMENT_WEIGHT_MIN),
            },
            Source::Request => return Ok(()),
        };
        Err(DecodeError::new(self, kind))
    }

    /// Returns the bytes that have not been read yet.
    pub fn remaining(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns how many bytes have been read.
    pub fn position(&self) -> usize {
        self.total - self.rest.len()
    }

    /// Refuses bytes that are left over.
    pub fn finish(&self) -> Result<(), DecodeError> {
        match self.rest.len() {
            0 => Ok(()),
            len => Err(DecodeError::new(self, DecodeErrorKind::TrailingBytes(len))),
        }
    }

    /// Reads the next `len` bytes.
    #[inline]
    pub fn take(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        let Some((taken, rest)) = self.rest.split_at_checked(len) else {
            return Err(self.truncated(len));
        };
        self.rest = rest;
        Ok(taken)
    }

    /// Passes over `len` bytes.
    pub fn skip(&mut self, len: usize) -> Result<(), DecodeError> {
        self.take(len).map(drop)
    }

    #[inline]
    fn chunk<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let Some((chunk, rest)) = self.rest.split_first_chunk() else {
            return Err(self.truncated(N));
        };
        self.rest = rest;
        Ok(*chunk)
    }

    #[cold]
    fn truncated(&self, needed: usize) -> DecodeError {
        DecodeError::new(
            self,
            DecodeErrorKind::Truncated {
                needed,
                remaining: self.rest.len(),
            },
        )
    }

    #[cold]
    fn unexpected_null(&self) -> DecodeError {
        DecodeError::new(self, DecodeErrorKind::UnexpectedNull)
    }
}

/// Values of fixed size.
impl Reader<'_> {
    /// Reads a bool: one byte, zero is false.
    #[inline]
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        self.chunk::<1>().map(|[byte]| byte != 0)
    }

    /// Reads an int8.
    #[inline]
    pub fn i8(&mut self) -> Result<i8, DecodeError> {
        self.chunk().map(i8::from_be_bytes)
    }

    /// Reads a byte.
    #[inline]
    pub fn u8(&mut self) -> Result<u8, DecodeError> {
        self.chunk::<1>().map(|[byte]| byte)
    }

    /// Reads an int16.
    #[inline]
    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        self.chunk().map(i16::from_be_bytes)
    }

    /// Reads an int32.
    #[inline]
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.chunk().map(i32::from_be_bytes)
    }

    /// Reads an int64.
    #[inline]
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.chunk().map(i64::from_be_bytes)
    }

    /// Reads a uint16.
    #[inline]
    pub fn u16(&mut self) -> Result<u16, DecodeError> {
        self.chunk().map(u16::from_be_bytes)
    }

    /// Reads a uint32.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        self.chunk().map(u32::from_be_bytes)
    }

    /// Reads a float64.
    #[inline]
    pub fn f64(&mut self) -> Result<f64, DecodeError> {
        self.chunk().map(f64::from_be_bytes)
    }

    /// Reads a uuid.
    #[inline]
    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        self.chunk().map(Uuid)
    }

    /// Reads an int16 that is an error code.
    #[inline]
    pub fn error_code(&mut self) -> Result<ErrorCode, DecodeError> {
        self.i16().map(ErrorCode)
    }
}

/// Numbers of variable length: seven bits a byte, the lowest first.
impl Reader<'_> {
    /// Reads an unsigned number of at most 32 bits.
    #[inline]
    pub fn unsigned_varint(&mut self) -> Result<u32, DecodeError> {
        match self.rest {
            [byte, rest @ ..] if *byte < 0x80 => {
                self.rest = rest;
                Ok(u32::from(*byte))
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u32, DecodeError> {
        let value = self.unsigned_varlong()?;
        u32::try_from(value).map_err(|_| DecodeError::new(self, DecodeErrorKind::VarintTooLong))
    }

    /// Reads an unsigned number of at most 64 bits.
    pub fn unsigned_varlong(&mut self) -> Result<u64, DecodeError> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                break;
            }
            value |= bits << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(DecodeError::new(self, DecodeErrorKind::VarintTooLong))
    }

    /// Reads a signed number of at most 32 bits, zigzag.
    #[inline]
    pub fn varint(&mut self) -> Result<i32, DecodeError> {
        self.unsigned_varint()
            .map(|n| (n >> 1).cast_signed() ^ -(n & 1).cast_signed())
    }

    /// Reads a signed number of at most 64 bits, zigzag.
    #[inline]
    pub fn varlong(&mut self) -> Result<i64, DecodeError> {
        self.unsigned_varlong()
            .map(|n| (n >> 1).cast_signed() ^ -(n & 1).cast_signed())
    }
}

/// Strings, bytes and records.
impl<'a> Reader<'a> {
    /// Reads a string that is not null.
    #[inline]
    pub fn string(&mut self, flex: bool) -> Result<Cow<'a, str>, DecodeError> {
        match self.nullable_string(flex)? {
            Some(text) => Ok(text),
            None => Err(self.unexpected_null()),
        }
    }

    /// Reads a string or null.
    #[inline]
    pub fn nullable_string(&mut self, flex: bool) -> Result<Option<Cow<'a, str>>, DecodeError> {
        let len = if flex {
            self.compact_len()?
        } else {
            usize::try_from(self.i16()?).ok()
        };
        let Some(len) = len else { return Ok(None) };
        let bytes = self.take(len)?;

        if len > self.longest_string {
            self.longest_string = len;
            self.check_request()?;
        }
        match std::str::from_utf8(bytes) {
            Ok(text) => Ok(Some(Cow::Borrowed(text))),
            Err(_) => Err(DecodeError::new(self, DecodeErrorKind::InvalidUtf8)),
        }
    }

    /// Reads bytes that are not null.
    #[inline]
    pub fn bytes(&mut self, flex: bool) -> Result<Cow<'a, [u8]>, DecodeError> {
        match self.byte_slice(flex)? {
            Some(bytes) => Ok(Cow::Borrowed(bytes)),
            None => Err(self.unexpected_null()),
        }
    }

    /// Reads bytes or null.
    #[inline]
    pub fn nullable_bytes(&mut self, flex: bool) -> Result<Option<Cow<'a, [u8]>>, DecodeError> {
        Ok(self.byte_slice(flex)?.map(Cow::Borrowed))
    }

    /// Reads record batches that are not null.
    #[inline]
    pub fn records(&mut self, flex: bool) -> Result<Records<'a>, DecodeError> {
        self.bytes(flex).map(Records::Bytes)
    }

    /// Reads record batches or null.
    #[inline]
    pub fn nullable_records(&mut self, flex: bool) -> Result<Option<Records<'a>>, DecodeError> {
        Ok(self.nullable_bytes(flex)?.map(Records::Bytes))
    }

    #[inline]
    fn byte_slice(&mut self, flex: bool) -> Result<Option<&'a [u8]>, DecodeError> {
        let len = if flex {
            self.compact_len()?
        } else {
            usize::try_from(self.i32()?).ok()
        };
        len.map(|len| self.take(len)).transpose()
    }

    /// Reads a length plus one; zero is null.
    #[inline]
    fn compact_len(&mut self) -> Result<Option<usize>, DecodeError> {
        Ok((self.unsigned_varint()? as usize).checked_sub(1))
    }
}

/// Arrays, and structures that may be null.
impl<'a> Reader<'a> {
    /// Reads an array that is not null; `element` reads one.
    #[inline]
    pub fn array<T>(
        &mut self,
        flex: bool,
        element: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        match self.nullable_array(flex, element)? {
            Some(array) => Ok(array),
            None => Err(self.unexpected_null()),
        }
    }

    /// Reads an array or null; `element` reads one.
    #[inline]
    pub fn nullable_array<T>(
        &mut self,
        flex: bool,
        mut element: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(count) = self.count(flex, 1, size_of::<T>())? else {
            return Ok(None);
        };
        // The count comes from outside, so only a part of the array is allocated in advance.
        let first = FIRST_ALLOCATION / size_of::<T>().max(1);
        let mut array = Vec::with_capacity(count.min(first));
        for _ in 0..count {
            array.push(element(self)?);
        }
        Ok(Some(array))
    }

    /// Reads an array of values of fixed size that is not null.
    #[inline]
    pub fn fixed_array<T: Fixed>(&mut self, flex: bool) -> Result<Vec<T>, DecodeError> {
        match self.nullable_fixed_array(flex)? {
            Some(array) => Ok(array),
            None => Err(self.unexpected_null()),
        }
    }

    /// Reads an array of values of fixed size, or null.
    #[inline]
    pub fn nullable_fixed_array<T: Fixed>(
        &mut self,
        flex: bool,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(count) = self.count(flex, T::SIZE, size_of::<T>())? else {
            return Ok(None);
        };
        let bytes = self.take(count * T::SIZE)?;
        Ok(Some(
            bytes.chunks_exact(T::SIZE).map(T::from_wire).collect(),
        ))
    }

    /// Reads an array's length, after checking it against all bounds; `wire` and `memory` are an
    /// element's sizes.
    fn count(
        &mut self,
        flex: bool,
        wire: usize,
        memory: usize,
    ) -> Result<Option<usize>, DecodeError> {
        let count = if flex {
            self.compact_len()?
        } else {
            usize::try_from(self.i32()?).ok()
        };
        let Some(count) = count else { return Ok(None) };

        if count > ARRAY_ELEMENTS_MAX && self.source != Source::Stored {
            return Err(DecodeError::new(self, DecodeErrorKind::ArrayTooLong(count)));
        }
        if count * wire > self.rest.len() {
            return Err(self.truncated(count * wire));
        }

        self.elements += count;
        self.check_request()?;
        match self.memory_left.checked_sub(count * memory) {
            Some(left) => self.memory_left = left,
            None => return Err(DecodeError::new(self, DecodeErrorKind::TooMuchMemory)),
        }
        Ok(Some(count))
    }

    /// Reads whether a nullable structure is present: an int8, negative for null.
    #[inline]
    pub fn presence(&mut self) -> Result<bool, DecodeError> {
        Ok(self.i8()? >= 0)
    }

    /// Reads whether a nullable structure in a tagged field is present: an unsigned varint, 0 for
    /// null.
    #[inline]
    pub fn tagged_presence(&mut self) -> Result<bool, DecodeError> {
        Ok(self.unsigned_varint()? != 0)
    }
}

/// Tagged sections (KIP-482). As in Kafka, tags may come in any order, and the size of a field whose tag is
/// known is not looked at.
impl Reader<'_> {
    /// Reads how many tagged fields follow.
    #[inline]
    pub fn tagged_field_count(&mut self) -> Result<u32, DecodeError> {
        let count = self.unsigned_varint()?;
        if count > TAGGED_FIELDS_MAX {
            return Err(DecodeError::new(
                self,
                DecodeErrorKind::TooManyTaggedFields(count),
            ));
        }
        Ok(count)
    }

    /// Reads the tag and the size of the field whose value follows.
    pub fn tagged_field(&mut self) -> Result<(u32, usize), DecodeError> {
        Ok((self.unsigned_varint()?, self.unsigned_varint()? as usize))
    }

    /// Passes over a whole section.
    #[inline]
    pub fn skip_tagged_fields(&mut self) -> Result<(), DecodeError> {
        for _ in 0..self.tagged_field_count()? {
            let (_, size) = self.tagged_field()?;
            self.skip(size)?;
        }
        Ok(())
    }
}

impl DecodeError {
    #[cold]
    pub(crate) fn new(r: &Reader<'_>, kind: DecodeErrorKind) -> Self {
        Self::at(r.position(), kind)
    }
}
