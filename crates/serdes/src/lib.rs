//! The client of a schema registry, and serdes for Avro, Protobuf and JSON Schema in Confluent's wire format.
//!
//! They work with Klamm's registry and with Confluent's.
//!
//! ```no_run
//! use klamm_serdes::{Client, Deserializer, Payload, Schema, SchemaType, Serializer};
//!
//! # async fn example() -> Result<(), klamm_serdes::Error> {
//! let registry = Client::new("http://localhost:8081")?;
//! let schema = Schema::new(SchemaType::Avro, r#"{"type": "array", "items": "long"}"#);
//! let bytes = Serializer::register(&registry, "counts-value", &schema).await?.serialize(&[1, 2])?;
//! let counts: Vec<i64> = Deserializer::new(registry).deserialize(Payload::new(&bytes)).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Invariants:
//! - No feature of a program's `serde_json` or `reqwest` is turned on.
//! - No schema makes the serdes open a file or a connection.

#[doc(hidden)]
pub mod unstable;

mod client;
mod codec;
mod error;
mod java;
mod languages;
mod limits;
mod schema;
mod subject;
mod tags;
mod validation;
mod wire;

pub use self::client::{Client, Registered};
pub use self::codec::{Deserializer, KEY_HEADER, Payload, ReaderSchema, Serializer, VALUE_HEADER};
pub use self::error::{ConfigError, Error};
pub use self::schema::{Guid, Metadata, Reference, Schema, SchemaType};
pub use self::wire::SchemaId;
