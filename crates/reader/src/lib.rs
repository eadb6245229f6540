//! Reads records for people: the one reader of `klamm consume`, `klamm topic copy` and the console.
//!
//! [`ranges`] finds the offsets to read, and a [`Scan`] reads them. A [`Decoder`] turns each key and
//! value into a [`Content`], whose [`fields`] filters look at. [`Change`] says what a change event did.
//! A [`Placement`] finds out which partitioner has placed a topic's keys.
//!
//! These items serve Klamm's own programs. They may change in any release.
//!
//! Invariants:
//! - Decoding never fails and never guesses. Data that cannot be decoded stays as it is, with the reason.
//! - A number keeps all its digits.

mod change;
mod content;
mod decoder;
mod envelope;
mod json;
mod limits;
mod placement;
mod range;
mod scan;
mod schema_file;

pub use self::change::{Change, Column, Operation};
pub use self::content::{Content, MASKED, fields};
pub use self::decoder::{Bounds, Decoder};
pub use self::envelope::Envelope;
pub use self::placement::{Partitioner, Placement};
pub use self::range::{Boundary, Ranges, held_back, ranges};
pub use self::scan::{Scan, ScanError, keep_last};
pub use self::schema_file::{SchemaFile, SchemaFileError};
