//! A schema registry with Confluent's REST API.
//!
//! [`Server`] runs a registry node. [`Registry`] is the machine inside it: requests in, responses and records
//! out, without any I/O.
//!
//! [`Client`], [`Serializer`] and [`Deserializer`] are those of `klamm-serdes`. A program that runs no registry
//! should depend on that crate instead. This one turns on `preserve_order` and `float_roundtrip` of `serde_json`
//! for the whole program, because the keys in the topic and the guids depend on the exact text of JSON.
//!
//! Invariants:
//! - The state is what the topic replays to, and nothing else.
//! - A change is acknowledged only after its records were read back from the topic.
//! - No schema makes the registry open a file or a connection.

#[doc(hidden)]
pub mod unstable;

mod api;
mod config;
mod limits;
mod server;
mod store;

pub use klamm_serdes::{
    Client, ConfigError, Deserializer, Error, Guid, KEY_HEADER, Metadata, Payload, ReaderSchema,
    Reference, Registered, Schema, SchemaId, SchemaType, Serializer, VALUE_HEADER,
};

pub use self::api::{Registry, Request, Response};
pub use self::config::Config;
pub use self::server::{Server, ServerError};
pub use self::store::UnknownRecord;
pub use self::store::record::Record;
