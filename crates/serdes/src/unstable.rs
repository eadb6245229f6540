//! Parsed schemas and the parts of the wire format, for the registry and Connect's converters; and validation,
//! for brokers; and the tags of fields, for the console; and earlier keys, for Streams. They may change in any release.

pub use klamm_formats::json::compact as compact_json;

pub use crate::client::MEDIA_TYPE;
pub use crate::client::local::{LocalAnswer, LocalRequest};
pub use crate::codec::EarlierKeys;
pub use crate::java::{hash_order, hash_order_from};
pub use crate::languages::json::addresses::Addresses;
pub use crate::languages::protobuf::decode_message;
pub use crate::languages::{Check as CompatibilityCheck, Import, OTHER_TYPE, Parsed};
pub use crate::limits::{ANSWER_BYTES_MAX, IMPORTS_MAX, PARSED_BYTES_MAX, decoded_bytes_max};
pub use crate::tags::{FieldTags, Holders, Position};
pub use crate::validation::{Admission, Check, Rules, subject_by};
pub use crate::wire::{put_message_indexes, take_message};

/// The names of subjects and their contexts.
pub mod subject {
    pub use crate::subject::{DEFAULT_CONTEXT, beside, context, join, split};
}
