//! The state of share groups: which records are finished, running, waiting, or on their way to the dead letters.
//!
//! Backups, mirrors, `group describe` and the doctor all [`read`] it here. Klamm's brokers name every range. Apache
//! Kafka tells only a start offset and a lag, so a copy of its state repeats the records that
//! [`PartitionState::unnamed_finished_count`] counts.

mod requests;
mod state;

pub use self::requests::{Destination, States, end_waits, read, write};
pub use self::state::{Carried, Counts, PartitionState, Range, Standing};

/// The protocol type of share groups.
pub const PROTOCOL_TYPE: &str = "share";
