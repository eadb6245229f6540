//! The interface between a consumer and the serdes that give its records a type.
//!
//! It is defined here because neither the client nor the serdes depend on the other.

use std::error::Error;
use std::pin::Pin;

use crate::Headers;

/// Decodes record values into a `T`.
///
/// Every function from `&[u8]` to a `Result` implements it, and so does the schema registry's
/// `Deserializer`.
pub trait ValueDecoder<T> {
    /// The reason why a value was not decoded.
    type Error: Into<Box<dyn Error + Send + Sync>>;

    /// Decodes the value of a record with these headers.
    fn decode_value<'a>(
        &'a self,
        value: &'a [u8],
        headers: Headers<'a>,
    ) -> Pin<Box<dyn Future<Output = Result<T, Self::Error>> + Send + 'a>>;

    /// Returns the `T` that represents a tombstone; `None`, the default, rejects tombstones.
    fn tombstone(&self) -> Option<T> {
        None
    }

    /// Returns whether another attempt may succeed, as after an outage. The default is false.
    fn is_retriable(&self, _error: &Self::Error) -> bool {
        false
    }
}

impl<T, E, F> ValueDecoder<T> for F
where
    F: Fn(&[u8]) -> Result<T, E>,
    T: Send + 'static,
    E: Into<Box<dyn Error + Send + Sync>> + Send + 'static,
{
    type Error = E;

    fn decode_value<'a>(
        &'a self,
        value: &'a [u8],
        _headers: Headers<'a>,
    ) -> Pin<Box<dyn Future<Output = Result<T, E>> + Send + 'a>> {
        Box::pin(std::future::ready(self(value)))
    }
}
