//! Text, plain bytes and UUIDs.

use std::fmt;
use std::str::FromStr;

use super::{Format, has_own_serde};
use crate::error::SerdeError;

impl Format for String {
    const NAME: Option<&'static str> = Some("String");

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self.as_bytes());
    }

    /// Like Kafka's, this never fails: bytes that are not UTF-8 become U+FFFD.
    fn read(bytes: &[u8]) -> Result<Self, SerdeError> {
        // The strict check is several times faster than the lossy one.
        Ok(str::from_utf8(bytes).map_or_else(
            |_| String::from_utf8_lossy(bytes).into_owned(),
            str::to_owned,
        ))
    }
}

impl Format for Vec<u8> {
    const NAME: Option<&'static str> = None;

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self);
    }

    fn read(bytes: &[u8]) -> Result<Self, SerdeError> {
        Ok(bytes.to_vec())
    }
}

/// A UUID, stored as Kafka's `UUIDSerializer` does: as text of 36 characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uuid(pub u128);

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0);
        write!(
            f,
            "{}-{}-{}-{}-{}",
            &hex[..8],
            &hex[8..12],
            &hex[12..16],
            &hex[16..20],
            &hex[20..]
        )
    }
}

impl FromStr for Uuid {
    type Err = SerdeError;

    fn from_str(text: &str) -> Result<Self, SerdeError> {
        let wrong = || SerdeError::Unreadable("Error parsing data into UUID".to_owned());
        let lengths: Vec<_> = text.split('-').map(str::len).collect();
        if lengths != [8, 4, 4, 4, 12] {
            return Err(wrong());
        }
        u128::from_str_radix(&text.replace('-', ""), 16)
            .map(Uuid)
            .map_err(|_| wrong())
    }
}

impl Format for Uuid {
    const NAME: Option<&'static str> = Some("String");

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self.to_string().as_bytes());
    }

    fn read(bytes: &[u8]) -> Result<Self, SerdeError> {
        String::from_utf8_lossy(bytes).parse()
    }
}

/// Nothing: always null on the topic, so there is nothing to write or to read.
impl Format for () {
    const NAME: Option<&'static str> = Some("Void");

    fn write(&self, _: &mut Vec<u8>) {}

    fn read(bytes: &[u8]) -> Result<Self, SerdeError> {
        match bytes {
            [] => Ok(()),
            _ => Err(SerdeError::Unreadable(
                "Data should be null for a VoidDeserializer.".to_owned(),
            )),
        }
    }
}

has_own_serde!(String, Vec<u8>, Uuid, ());
