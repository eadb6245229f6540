//! Copies the committed records of a topic into another, once, with its settings and schemas.
//!
//! [`Plan::make`] looks at both sides, [`Plan::check`] finds the risks, and only [`Plan::execute`] writes. These items
//! serve `klamm topic copy`, and may change in any release.
//!
//! Invariants:
//! - A known [`Risk`] stops a copy before its first write, unless the options accept it.
//! - The records of a key keep their order. Only timestamps order those in different partitions.
//! - A copy is no transaction. One that fails reports how many records the target has acknowledged.

mod admission;
mod copied_keys;
mod error;
mod identity;
mod key_order;
mod limits;
mod options;
mod pass;
mod plan;
mod retention;
mod route;
mod sample;
mod schemas;
mod side;
mod target;
mod time_range;
mod transfer;

pub use self::error::{Error, Risk};
pub use self::options::{Options, TargetOptions};
pub use self::pass::RecordFilter;
pub use self::plan::Plan;
pub use self::side::Side;
pub use self::transfer::Counts;
