//! Proof against the bytes of Apache Kafka 4.4: what it sent, answered and wrote, in every version of every
//! message, decodes to the last byte and encodes back to the same bytes; and what nobody sends does no harm.
//!
//! The tests of single modules are here too: unit tests would compile all generated messages again.

mod api_key;
mod codecs;
mod error_code;
mod exchanges;
mod frame;
mod golden;
mod hostile;
mod message;
mod old_spellings;
mod quorum_state;
mod reader;
mod stored_records;
mod uuid;
mod vectors;
mod writer;
