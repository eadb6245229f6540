//! Text as users write it for Kafka, read as Java reads it.
//!
//! Nothing here knows a setting by its name. Clients, connectors and services use this crate without the broker's
//! table of settings, so a new setting does not compile them again.

pub mod encoding;
pub mod endpoint;
pub mod pattern;
pub mod properties;
pub mod providers;
pub mod spelling;
pub mod subject;
