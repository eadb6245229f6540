//! Numbers and booleans: big-endian, as in Kafka's `IntegerSerializer` and its siblings.

use super::{Format, has_own_serde};
use crate::error::SerdeError;

macro_rules! number {
    ($($type:ty, $name:literal);*) => {
        $(impl Format for $type {
            const NAME: Option<&'static str> = Some($name);

            fn write(&self, bytes: &mut Vec<u8>) {
                bytes.extend_from_slice(&self.to_be_bytes());
            }

            fn read(bytes: &[u8]) -> Result<Self, SerdeError> {
                let exact = bytes.try_into().map_err(|_| SerdeError::size($name, size_of::<Self>()))?;
                Ok(Self::from_be_bytes(exact))
            }
        }

        has_own_serde!($type);)*
    };
}

number!(i16, "Short"; i32, "Integer"; i64, "Long"; f32, "Float"; f64, "Double");
// Java has no unsigned numbers. It reads the same value as long as that fits its signed type.
number!(u16, "Short"; u32, "Integer"; u64, "Long");

impl Format for bool {
    const NAME: Option<&'static str> = Some("Boolean");

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.push(u8::from(*self));
    }

    fn read(bytes: &[u8]) -> Result<Self, SerdeError> {
        match bytes {
            [0] => Ok(false),
            [1] => Ok(true),
            [_] => Err(SerdeError::Unreadable(
                "Unexpected byte received by BooleanDeserializer".to_owned(),
            )),
            _ => Err(SerdeError::size("Boolean", 1)),
        }
    }
}

has_own_serde!(bool);
