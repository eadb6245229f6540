//! The formats of data that Klamm reads and writes: JSON that keeps its digits, and Avro.
//!
//! These items serve Klamm's own crates. They may change in any release.
//!
//! Invariants:
//! - A number is carried exactly or refused, unless the caller asks for rounding.
//! - No input makes a reader recurse or allocate without a bound.
//! - No feature of `serde_json` is turned on, because it would reach the programs that use `klamm-serdes`. A
//!   `Value` therefore keeps the order of its members only in a program with `preserve_order`.

pub mod avro;
pub mod footprint;
pub mod given;
pub mod json;
pub mod limits;

mod error;
mod key;

pub use self::error::ValueError;
