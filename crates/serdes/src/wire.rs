//! How a record names its schema: byte 0 and an id, or byte 1 and a guid, in front of the message or in a
//! header.
//!
//! For Protobuf the indexes of the message in its file follow.

use std::fmt;

use klamm_formats::avro::{Encode, take_long};
use prost_reflect::{FileDescriptor, MessageDescriptor};

use crate::limits::NESTING_MAX;
use crate::schema::Guid;

/// The name that a record has for its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// The number that one context of one registry gave it.
    Id(i32),
    /// The hash of its content.
    Guid(Guid),
}

impl SchemaId {
    #[doc(hidden)]
    pub fn to_bytes(self) -> Vec<u8> {
        match self {
            Self::Id(id) => [&[0], &id.to_be_bytes()[..]].concat(),
            Self::Guid(guid) => [&[1], &guid.0[..]].concat(),
        }
    }

    #[doc(hidden)]
    pub fn take(input: &mut &[u8]) -> Option<Self> {
        match input.split_off_first()? {
            0 => Some(Self::Id(i32::from_be_bytes(
                input.split_off(..4)?.try_into().ok()?,
            ))),
            1 => Some(Self::Guid(Guid(input.split_off(..16)?.try_into().ok()?))),
            _ => None,
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// Writes the indexes of a message in its file. The first message is written as an empty list.
pub fn put_message_indexes(out: &mut Vec<u8>, message: &MessageDescriptor) {
    // A descriptor's path alternates between field numbers and indexes.
    let indexes: Vec<_> = message.path().iter().copied().skip(1).step_by(2).collect();
    let indexes = if indexes == [0] { &[] } else { &indexes[..] };
    out.put_long(indexes.len() as i64);
    for &index in indexes {
        out.put_long(index.into());
    }
}

/// Reads the indexes of a message in its file, and returns that message.
pub fn take_message(file: &FileDescriptor, input: &mut &[u8]) -> Option<MessageDescriptor> {
    let mut indexes = take_indexes(input)?.into_iter();
    let outermost = file.messages().nth(indexes.next()?)?;
    indexes.try_fold(outermost, |outer, index| outer.child_messages().nth(index))
}

pub(crate) fn take_indexes(input: &mut &[u8]) -> Option<Vec<usize>> {
    let mut next = || usize::try_from(take_long(input)?).ok();
    match next()? {
        0 => Some(vec![0]),
        count @ ..=NESTING_MAX => (0..count).map(|_| next()).collect(),
        _ => None,
    }
}
