//! The traits of all messages.

use crate::{ApiKey, DecodeError, DecodeErrorKind, EncodeError, Reader, VersionRange, Writer};

/// A message: a structure with a name and versions of its own.
pub trait Message {
    /// Kafka's name, as in `FetchRequest`.
    const NAME: &'static str;
    /// The versions that can be decoded and encoded.
    const VERSIONS: VersionRange;
    /// Returns whether a version has compact lengths and tagged fields (KIP-482).
    fn is_flexible(version: i16) -> bool;
}

/// A value that can be read from bytes.
pub trait Decode<'a>: Sized {
    /// Reads one value in `version`, borrowing from the bytes. What follows it stays in the reader.
    fn decode(r: &mut Reader<'a>, version: i16) -> Result<Self, DecodeError>;
}

/// A value that can be written as bytes.
pub trait Encode {
    /// Appends the value in `version`. After an error the writer holds a part of it and is
    /// unusable.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;
}

/// A value that can be detached from the bytes it was decoded from.
pub trait IntoStatic {
    /// The same type, borrowing nothing.
    type Static: 'static;
    /// Copies what is borrowed.
    fn into_static(self) -> Self::Static;
}

/// A request, and the response it is answered with.
///
/// The response's lifetime is that of the frame *it* is decoded from, which has nothing to do with what the
/// request borrows; hence a generic associated type. Code that is generic over requests gets an owned
/// response by `R::Response::decode(…)?.into_static()`, of type `R::Response<'static>`.
pub trait Request: Message + Encode {
    /// The number on the wire.
    const KEY: ApiKey;
    /// The response, borrowing from the frame it came in.
    type Response<'r>: Message
        + Encode
        + Decode<'r>
        + IntoStatic<Static = Self::Response<'static>>
        + Send;
}

/// Decodes a whole message: checks the version, and names the message in errors.
#[inline]
pub(crate) fn decode_message<'a, M: Message>(
    r: &mut Reader<'a>,
    version: i16,
    body: impl FnOnce(&mut Reader<'a>, i16) -> Result<M, DecodeError>,
) -> Result<M, DecodeError> {
    if !M::VERSIONS.contains(version) {
        let kind = DecodeErrorKind::UnknownVersion {
            version,
            supported: M::VERSIONS,
        };
        return Err(DecodeError::new(r, kind).within(M::NAME, version));
    }
    body(r, version).map_err(|error| error.within(M::NAME, version))
}
