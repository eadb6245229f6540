//! Steps through DER, one value at a time.
//!
//! x509-cert's types refuse what authorities do issue and Java reads: long serial numbers, dates before 1970,
//! and identifiers with large arcs. So the outer structures are taken apart here, and their parts by `der`.

use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::{
    Decode, DecodeOwned, Encode, Error, ErrorKind, Reader, Result, SliceReader, Tag, Tagged,
};
use x509_cert::time::Time;

/// Returns the error for a structure whose parts are valid, but not the expected ones.
pub(crate) fn malformed() -> Error {
    ErrorKind::Failed.into()
}

/// Returns the values that follow each other in `bytes`.
pub(crate) fn values(bytes: &[u8]) -> Result<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(bytes)?;
    let mut values = Vec::new();
    while !reader.is_finished() {
        values.push(AnyRef::decode(&mut reader)?);
    }
    Ok(values)
}

/// Returns the items of a sequence.
pub(crate) fn items(sequence: AnyRef<'_>) -> Result<Vec<AnyRef<'_>>> {
    values(content(sequence, Tag::Sequence)?)
}

/// Returns the items of the sequence that `bytes` encode.
pub(crate) fn sequence(bytes: &[u8]) -> Result<Vec<AnyRef<'_>>> {
    items(AnyRef::from_der(bytes)?)
}

pub(crate) fn content(value: AnyRef<'_>, tag: Tag) -> Result<&[u8]> {
    value.tag().assert_eq(tag).map(|_| value.value())
}

/// Returns the DER of a value with this content.
pub(crate) fn encode(tag: Tag, content: &[u8]) -> Option<Vec<u8>> {
    AnyRef::new(tag, content)
        .and_then(|value| value.to_der())
        .ok()
}

pub(crate) fn decode<T: DecodeOwned<Error = Error>>(value: AnyRef<'_>) -> Result<T> {
    T::from_der(&value.to_der()?)
}

/// Returns the `n` of a value that is tagged `[n]`.
pub(crate) fn context(value: AnyRef<'_>) -> Option<u32> {
    value
        .tag()
        .is_context_specific()
        .then(|| value.tag().number().0)
}

/// Returns the content of the field that is tagged `[number]`.
pub(crate) fn field<'b>(fields: &[AnyRef<'b>], number: u32) -> Option<&'b [u8]> {
    fields
        .iter()
        .find(|field| context(**field) == Some(number))
        .map(|field| field.value())
}

/// Returns whether the content of an identifier is the one that `dotted` writes.
pub(crate) fn is_id(content: &[u8], dotted: &str) -> bool {
    ObjectIdentifier::new(dotted).is_ok_and(|id| id.as_bytes() == content)
}

/// Reads the content of an integer that counts something.
pub(crate) fn count(content: &[u8]) -> Result<usize> {
    AnyRef::new(Tag::Integer, content)?
        .decode_as::<u32>()
        .map(|count| count as usize)
}

/// Returns a time in seconds since 1970; 0 if it is earlier.
pub(crate) fn seconds(time: AnyRef<'_>) -> Result<u64> {
    match (time.tag(), time.value()) {
        (Tag::UtcTime, [b'5' | b'6', ..]) => Ok(0),
        (Tag::GeneralizedTime, text) if text < &b"1970"[..] => Ok(0),
        _ => Ok(decode::<Time>(time)?.to_unix_duration().as_secs()),
    }
}
