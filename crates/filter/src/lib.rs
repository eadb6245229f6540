//! Filters on the fields of records, for the console and for `klamm consume --filter`.
//!
//! ```
//! use klamm_filter::{Filter, Record};
//!
//! let filter = Filter::parse(r#"amount > 100 and country = "DE""#, &|_| None)?;
//! assert!(filter.matches(&Record::new(None, Some(br#"{"amount": 100.01, "country": "DE"}"#)))?);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Invariants:
//! - A number is never converted. It is kept as its digits, and compared by them.
//! - Regular expressions are Java's, without those that need backtracking for every text.

mod census;
mod condition;
mod integer;
mod limits;
mod moment;
mod number;
mod parse;
mod path;
mod record;
mod token;

pub use klamm_formats::json::Json;

pub use self::census::Census;
pub use self::condition::Filter;
pub use self::integer::{binary_integer, evident_integer};
pub use self::number::significant_digits;
pub use self::path::{Part, Path};
pub use self::record::Record;

/// Why a text is no filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("at character {position}: {problem}")]
pub struct Error {
    position: usize,
    problem: String,
}

impl Error {
    /// `rest` is the end of `text` at which the problem begins.
    fn at(text: &str, rest: &str, problem: impl Into<String>) -> Self {
        Self {
            position: text[..text.len() - rest.len()].chars().count() + 1,
            problem: problem.into(),
        }
    }
}
