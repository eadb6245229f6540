//! Health, lag, offset resets, placement and moves for any Kafka cluster.
//!
//! Plans are pure functions. Functions that ask or change a cluster take an [`Admin`](klamm_client::Admin)
//! and return an [`Operation`](klamm_backlog::Operation). The command line and the console
//! only parse, call this crate and show. It is internal to Klamm, so any release may change it.
//!
//! ```no_run
//! # async fn check(admin: &klamm_client::Admin) -> Result<(), klamm_backlog::Error> {
//! let findings = klamm_operations::health::Picture::take(admin).await?.findings();
//! assert!(findings.problems().is_empty());
//! # Ok(())
//! # }
//! ```

pub mod activity;
pub mod applications;
pub mod backups;
pub mod balance;
pub mod copies;
pub mod cost;
pub mod databases;
pub mod decommissioning;
pub mod definitions;
pub mod doctor;
pub mod features;
pub mod hanging;
pub mod health;
pub mod lag;
pub mod logins;
pub mod migration;
pub mod mirrors;
pub mod moves;
mod names;
pub mod nodes;
pub mod placement;
pub mod policies;
pub mod queues;
pub mod reset;
pub mod restart;
pub mod retention;
pub mod rolling;
pub mod shown;
pub mod stopping;
pub mod topic_rules;
pub mod trash;
pub mod units;
