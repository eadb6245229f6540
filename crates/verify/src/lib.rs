//! Compares a database with its copy, value by value, while both are written to. It serves
//! `klamm database verify` and the worker's background verification, and its items may change in any release.
//!
//! | Module | |
//! |---|---|
//! | `copy` | runs a comparison for a database copy, and finds out when its sinks have caught up |
//! | `run.rs` | takes the tables in turn, and repeats one whose columns have changed meanwhile |
//! | `settle.rs` | tells a row that differs from a row in flight |
//! | `naming.rs` | says how rows differ |
//! | `scan.rs`, `spill.rs` | read a table on both sides, and find the keys whose rows differ |
//! | `plan.rs`, `hidden.rs` | pair the columns of the two sides |
//! | `sides` | the readers of databases and copies |
//! | `values` | the one form in which values are compared |
//!
//! Three rules hold throughout:
//!
//! - No conversion of a value is shared with the connectors, or a fault in it would show on both sides alike.
//! - A row or a column that was not compared is named in the report, and never counted as equal.
//! - Nothing is written to either side.
//!
//! Everything outside `copy` blocks. It runs on a thread of its own, beside the runtime that drives its connections.

// Each side uses a part of the values.
#![cfg_attr(not(feature = "all"), allow(dead_code, unused_imports))]

mod copy;
mod hidden;
mod limits;
mod naming;
mod plan;
mod report;
mod run;
mod scan;
mod settle;
mod sides;
mod spill;
#[cfg(test)]
mod tests;
mod values;

pub use self::copy::{
    Access, ComparisonEvent, Damage, Finding, TargetComparison, TargetRequest, default_targets,
    verify_in_background,
};
pub use self::hidden::HiddenColumns;
pub use self::plan::Pair;
pub use self::report::{Differences, Report, Verdict};
pub use self::run::Comparison;
pub use self::settle::{Options, Pipeline, Progress};
pub use self::sides::{Login, Side, TableName};
