//! Converters and transforms as plug-ins: the traits that the built-in ones implement too.

use futures_util::future::BoxFuture;

use crate::config::{Config, ConfigDef};
use crate::data::SchemaAndValue;
use crate::{Error, Record};

/// Turns keys and values into bytes of a format and back.
pub trait Converter: Send + Sync + 'static {
    /// Encodes the data of a record of this topic; `None` is a null.
    fn encode(&self, topic: &str, data: &SchemaAndValue) -> Result<Option<Vec<u8>>, Error>;

    /// Decodes the bytes of a record of this topic.
    fn decode(&self, topic: &str, bytes: Option<&[u8]>) -> Result<SchemaAndValue, Error>;

    /// Returns work that has to end before [`encode`](Self::encode) gets these arguments, such as a call to a
    /// schema registry. `encode` itself must not wait, because tasks share threads.
    ///
    /// Only a [data error](Error::data) of that work counts as a bad record. Any other fails the task,
    /// whatever `errors.tolerance` says.
    fn prepare_encode<'a>(
        &'a self,
        _topic: &'a str,
        _data: &'a SchemaAndValue,
    ) -> Option<BoxFuture<'a, Result<(), Error>>> {
        None
    }

    /// Like [`prepare_encode`](Self::prepare_encode), but for [`decode`](Self::decode).
    fn prepare_decode<'a>(
        &'a self,
        _topic: &'a str,
        _bytes: Option<&'a [u8]>,
    ) -> Option<BoxFuture<'a, Result<(), Error>>> {
        None
    }

    /// Returns the name of a header that may hold the beginning of the bytes, such as the id of
    /// their schema. The worker puts its value in front of them before it decodes.
    fn prefix_header(&self) -> Option<&str> {
        None
    }
}

/// A converter that can be registered in [`Plugins`](crate::Plugins).
pub trait ConverterPlugin: Converter + Sized {
    /// Returns the settings that the converter accepts.
    fn config() -> ConfigDef;

    /// Creates a converter for keys or for values.
    fn new(config: &Config, is_key: bool) -> Result<Self, Error>;
}

/// Changes records one at a time, or drops them.
pub trait Transform: Send + Sync + 'static {
    /// Returns the record that replaces this one; `None` drops it. `offset` is its offset if it
    /// comes from a topic.
    fn apply(&self, record: Record, offset: Option<i64>) -> Result<Option<Record>, Error>;
}

/// A transform that can be registered in [`Plugins`](crate::Plugins).
pub trait TransformPlugin: Transform + Sized {
    /// Returns the settings that the transform accepts.
    fn config() -> ConfigDef;

    /// Creates a transform with these settings.
    fn new(config: &Config) -> Result<Self, Error>;
}

/// Decides which records a transform is for.
pub trait Predicate: Send + Sync + 'static {
    /// Whether the predicate selects the record.
    fn test(&self, record: &Record) -> Result<bool, Error>;
}

/// A predicate that can be registered in [`Plugins`](crate::Plugins).
pub trait PredicatePlugin: Predicate + Sized {
    /// Returns the settings that the predicate accepts.
    fn config() -> ConfigDef;

    /// Creates a predicate with these settings.
    fn new(config: &Config) -> Result<Self, Error>;
}
