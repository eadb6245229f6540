//! Connect's converters for Avro, Protobuf and JSON Schema, under Confluent's class names. They register the
//! schemas and write the bytes that Confluent's converters do.
//!
//! ```
//! let plugins = klamm_connect_api::Plugins::built_in().with_all(klamm_converters::plugins());
//! assert!(plugins.any("io.confluent.connect.avro.AvroConverter").is_some());
//! ```
//!
//! `converter.rs` talks to the registry and keeps its answers. Each format has a folder without any I/O:
//! `describe.rs` turns a Connect schema into a text, `interpret.rs` a registered schema into a Connect
//! schema, and `write.rs` and `read.rs` do the same for values.
//!
//! Invariants:
//! - Only `prepare_encode` and `prepare_decode` wait for the registry.
//! - A failure of the registry is never a data error, so `errors.tolerance` cannot skip a record for it.
//! - A value that the other side cannot hold is refused.

mod avro;
mod cache;
mod converter;
mod format;
mod json;
mod limits;
mod names;
mod protobuf;
mod registry;
mod settings;
mod units;
mod values;

use klamm_connect_api::Plugin;

use self::converter::RegistryConverter;

/// Returns the three converters.
pub fn plugins() -> [Plugin; 3] {
    [
        Plugin::converter::<RegistryConverter<avro::AvroFormat>>(
            "io.confluent.connect.avro.AvroConverter",
        ),
        Plugin::converter::<RegistryConverter<json::JsonFormat>>(
            "io.confluent.connect.json.JsonSchemaConverter",
        ),
        Plugin::converter::<RegistryConverter<protobuf::ProtobufFormat>>(
            "io.confluent.connect.protobuf.ProtobufConverter",
        ),
    ]
}
