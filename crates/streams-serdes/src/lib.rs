//! Serdes for [`klamm_streams`] that use a schema registry, Klamm's or Confluent's.
//!
//! ```
//! use klamm_streams::{Consumed, HasSerde, SharedSerde, StreamsBuilder};
//! use klamm_streams_serdes::Registry;
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Order {
//!     cents: i64,
//! }
//!
//! const ORDER: &str = r#"{"type": "record", "name": "Order", "fields": [{"name": "cents", "type": "long"}]}"#;
//!
//! let registry = Registry::new("http://localhost:8081")?;
//! let orders: SharedSerde<Order> = registry.avro(ORDER);
//!
//! let builder = StreamsBuilder::new();
//! let stream = builder.stream_with("orders", Consumed::with(String::serde(), orders));
//! stream.map_values(|order| order.cents).to("amounts");
//! # Ok::<_, klamm_streams_serdes::Error>(())
//! ```
//!
//! They are a crate of their own so that other Streams applications need not compile three schema languages.

mod access;
mod calls;
mod format;
mod kept_prefix;
mod registry;
mod serde;

pub use klamm_serdes::{Client, Error, Reference, Schema, SchemaType};

pub use self::registry::Registry;
