//! The types of columns and changes of rows that Klamm's connectors share.
//!
//! These items serve `klamm-connectors` and `klamm-iceberg`. They may change in any release.

#![allow(missing_docs)]

pub mod change;
pub mod logical;
pub mod types;
