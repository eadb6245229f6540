//! Lists, in the two formats of Kafka's `ListSerializer`.
//!
//! A list starts with a byte that tells the format: 0 for elements of fixed size, followed by the
//! positions of nulls, the count and the elements; 1 for others, followed by the count and each
//! element after its length.

use std::sync::Arc;

use super::{HasSerde, Serde, SharedSerde, to_bytes};
use crate::error::SerdeError;

const FIXED: u8 = 0;
const VARIABLE: u8 = 1;
/// Length of a null element.
const NULL: i32 = -1;

/// Types whose values all have one size in bytes; lists of them store no lengths.
pub trait FixedSize {
    /// The size.
    const SIZE: usize;
}

macro_rules! fixed_size {
    ($($type:ty),*) => { $(impl FixedSize for $type { const SIZE: usize = size_of::<Self>(); })* };
}

fixed_size!(i16, i32, i64, f32, f64);

/// The serde of lists.
pub struct List<T> {
    element: SharedSerde<T>,
    fixed_size: Option<usize>,
}

impl<T: HasSerde> List<T> {
    /// Lists whose elements have lengths of their own.
    pub fn of() -> Self {
        Self {
            element: T::serde(),
            fixed_size: None,
        }
    }

    /// Lists whose elements all have the same size.
    pub fn fixed() -> Self
    where
        T: FixedSize,
    {
        Self {
            element: T::serde(),
            fixed_size: Some(T::SIZE),
        }
    }
}

impl<T> Serde<Vec<T>> for List<T> {
    fn serialize(&self, list: &Vec<T>, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        let elements: Result<Vec<_>, _> = list
            .iter()
            .map(|value| to_bytes(&*self.element, value))
            .collect();
        let elements = elements?;
        match self.fixed_size {
            None => write_list(elements.iter().map(|element| Some(&element[..])), bytes),
            Some(_) => {
                bytes.push(FIXED);
                // The number of nulls, of which a `Vec<T>` has none.
                bytes.extend_from_slice(&0_i32.to_be_bytes());
                bytes.extend_from_slice(&(elements.len() as i32).to_be_bytes());
                for element in &elements {
                    bytes.extend_from_slice(element);
                }
            }
        }
        Ok(())
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<Vec<T>, SerdeError> {
        let elements = match self.fixed_size {
            None => read_list(bytes),
            Some(size) => read_fixed(bytes, size),
        };
        let elements = elements.ok_or_else(|| SerdeError::Unreadable("damaged list".to_owned()))?;
        elements
            .into_iter()
            .map(|element| self.element.deserialize(element))
            .collect()
    }
}

/// Writes a list in the format in which each element follows its length.
pub(crate) fn write_list<'e>(
    elements: impl ExactSizeIterator<Item = Option<&'e [u8]>>,
    bytes: &mut Vec<u8>,
) {
    bytes.push(VARIABLE);
    bytes.extend_from_slice(&(elements.len() as i32).to_be_bytes());
    for element in elements {
        let length = element.map_or(NULL, |element| element.len() as i32);
        bytes.extend_from_slice(&length.to_be_bytes());
        bytes.extend_from_slice(element.unwrap_or_default());
    }
}

/// Reads what `write_list` writes; nulls are left out. `None` if damaged.
pub(crate) fn read_list(bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let rest = bytes.strip_prefix(&[VARIABLE])?;
    let (count, mut rest) = read_i32(rest)?;
    let mut elements = Vec::new();
    for _ in 0..count {
        let (length, after) = read_i32(rest)?;
        if length == NULL {
            rest = after;
            continue;
        }
        let (element, after) = after.split_at_checked(usize::try_from(length).ok()?)?;
        elements.push(element);
        rest = after;
    }
    Some(elements)
}

fn read_fixed(bytes: &[u8], size: usize) -> Option<Vec<&[u8]>> {
    let rest = bytes.strip_prefix(&[FIXED])?;
    let (nulls, rest) = read_i32(rest)?;
    let rest = rest.get(usize::try_from(nulls).ok()?.checked_mul(size_of::<i32>())?..)?;
    let (_, rest) = read_i32(rest)?;
    rest.len()
        .is_multiple_of(size)
        .then(|| rest.chunks_exact(size).collect())
}

fn read_i32(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((i32::from_be_bytes(*number), rest))
}

impl HasSerde for Vec<String> {
    fn serde() -> SharedSerde<Self> {
        Arc::new(List::<String>::of())
    }
}

impl HasSerde for Vec<i64> {
    fn serde() -> SharedSerde<Self> {
        Arc::new(List::<i64>::fixed())
    }
}

impl HasSerde for Vec<i32> {
    fn serde() -> SharedSerde<Self> {
        Arc::new(List::<i32>::fixed())
    }
}
