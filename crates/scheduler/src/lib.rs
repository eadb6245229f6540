//! Delivers records at a later time: from an inbox such as `orders.scheduled` to its target `orders`.
//!
//! The scheduler is a Streams application with exactly-once, and so a client of any Kafka cluster. One transaction
//! holds the deliveries, the changes of the stores and the inbox's offset.
//!
//! # What it promises
//! - **Once.** A `read_committed` consumer of the target gets each record once, unless it was cancelled or replaced.
//! - **Never early.** A record is delivered only after a *tick* has come back through the inbox that both the
//!   scheduler's clock and the broker's have dated at or after its due time. So one wrong clock delivers nothing early.
//! - **A cancellation that was appended in time wins,** also after an outage, because it lies before that tick.
//!   One in another partition is passed on, and the `barrier` keeps the tick behind it.
//!
//! # Its parts
//! `task` handles the records of one partition on the stream thread, and `ledger` keeps its stores. `ticks`, `target`,
//! `barrier` and `purge` run beside Streams, since they need clients of their own. The two sides meet on the `board`.
//! The stored format, and everything that reads it, is in [`klamm_backlog::schedules`].

mod barrier;
mod board;
mod compression;
mod config;
mod delivery;
mod instruction;
mod ledger;
mod limits;
mod metrics;
mod own_topics;
mod pace;
mod passing_on;
mod position;
mod purge;
mod readiness;
mod run;
mod target;
mod task;
mod ticks;
mod writable;

pub use self::config::Config;
pub use self::instruction::parse_due_time;
pub use self::metrics::serve_metrics;
pub use self::run::{Error, run};
