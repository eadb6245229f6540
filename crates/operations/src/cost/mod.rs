//! The cost of a cluster's traffic between racks, and what would lower it.
//!
//! [`measure`] asks the brokers for their counters, and [`Measurement::bill`] prices them. Only the bytes of record
//! batches count, without the protocol's and TCP's own.

mod bill;
mod measurement;
#[cfg(test)]
mod tests;

pub use bill::{Advice, Bill, Flow, Prices, Requests, TopicCost};
pub use measurement::{Measurement, measure};
