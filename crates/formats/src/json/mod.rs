//! JSON that loses nothing: a number stays its digits, and a repeated name stays repeated.
//!
//! There is one grammar, in `scanner.rs`. Its tokens are offered in the forms that callers need:
//!
//! | Form | For |
//! |---|---|
//! | [`Tape`] | many records in a row: one pass, and no allocation after the first record |
//! | [`Raw`] | one level at a time, where most of a text is never looked into |
//! | [`Json`] | a tree that is searched and edited |
//! | [`tokens`] | printing the same text in another layout |
//! | [`digits::parse`] | a `Value`, for libraries that take one |

pub mod digits;
pub mod java;
mod raw;
mod scanner;
mod tape;
mod tree;
pub mod words;

pub use self::raw::{Level, Raw};
pub use self::scanner::{Error, Token, compact, string_length, tokens};
pub use self::tape::{Children, Kind, Node, Tape};
pub use self::tree::Json;

/// Begins the names under which `serde_json` passes JSON text through serde, for its `RawValue` and for
/// its numbers of arbitrary precision.
pub(crate) const PRIVATE_TYPES: &str = "$serde_json::private::";
