//! The types of columns, the changes of rows and the rules for names that Klamm's connectors share.
//!
//! These items serve `klamm-connectors`, `klamm-capture` and `klamm-iceberg`. They may change in any release.

#![allow(missing_docs)]

pub mod adjustment;
pub mod change;
pub mod copy;
pub mod ids;
pub mod logical;
pub mod merges;
pub mod names;
pub mod native;
pub mod plan;
pub mod types;
