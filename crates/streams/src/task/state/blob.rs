//! Bytes that are kept inline when they are short, as most keys and many values are.

use std::borrow::Borrow;
use std::cell::Cell;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use crate::error::SerdeError;
use crate::serde::Serde;

/// Makes a blob, and an optional one, 32 bytes large.
const INLINE_MAX: usize = 30;

/// A hash map by bytes whose order depends only on what was done to it.
pub(super) type BlobMap<V> = indexmap::IndexMap<Blob, V, foldhash::fast::RandomState>;

/// Compares and hashes like the bytes that it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Blob {
    /// The length, and the bytes filled up with zeros.
    Inline(u8, [u8; INLINE_MAX]),
    Heap(Box<[u8]>),
}

impl Blob {
    /// Returns a key with a suffix of a fixed size, such as a window's, without an allocation if it is short.
    #[inline]
    pub(crate) fn with_suffix<const SUFFIX: usize>(key: &[u8], suffix: [u8; SUFFIX]) -> Self {
        let length = key.len() + SUFFIX;
        if length > INLINE_MAX {
            return Self::Heap([key, &suffix].concat().into());
        }

        let mut inline = [0; INLINE_MAX];
        inline[..key.len()].copy_from_slice(key);
        inline[key.len()..length].copy_from_slice(&suffix);
        Self::Inline(length as u8, inline)
    }

    /// Returns the bytes that the blob takes beside itself.
    pub(super) fn heap_size(&self) -> usize {
        match self {
            Self::Inline(..) => 0,
            Self::Heap(bytes) => bytes.len(),
        }
    }
}

impl From<&[u8]> for Blob {
    #[inline]
    fn from(bytes: &[u8]) -> Self {
        let mut inline = [0; INLINE_MAX];
        let Some(used) = inline.get_mut(..bytes.len()) else {
            return Self::Heap(bytes.into());
        };
        used.copy_from_slice(bytes);
        Self::Inline(bytes.len() as u8, inline)
    }
}

impl Deref for Blob {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Self::Heap(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for Blob {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Hash for Blob {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (**self).hash(hasher);
    }
}

impl Ord for Blob {
    /// Inline blobs compare as two overlapping numbers, which is several times faster than `memcmp`.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (Self::Inline(left_length, left), Self::Inline(right_length, right)) = (self, other)
        else {
            return (**self).cmp(other);
        };
        let number =
            |chunk: Option<&[u8; 16]>| chunk.map_or(0, |chunk| u128::from_be_bytes(*chunk));
        let by_head = number(left.first_chunk()).cmp(&number(right.first_chunk()));
        by_head.then_with(|| {
            (number(left.last_chunk()), left_length)
                .cmp(&(number(right.last_chunk()), right_length))
        })
    }
}

impl PartialOrd for Blob {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A buffer that an operator serializes into, so that short keys and values need no allocation.
#[derive(Default)]
pub(crate) struct Scratch(Cell<Vec<u8>>);

impl Scratch {
    /// Returns the bytes that `write` makes.
    pub(crate) fn fill(
        &self,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), SerdeError>,
    ) -> Result<Blob, SerdeError> {
        let mut bytes = self.0.take();
        bytes.clear();
        let blob = write(&mut bytes).map(|()| Blob::from(&bytes[..]));
        self.0.set(bytes);
        blob
    }

    pub(crate) fn serialize<T>(&self, serde: &dyn Serde<T>, value: &T) -> Result<Blob, SerdeError> {
        self.fill(|bytes| serde.serialize(value, bytes))
    }
}
