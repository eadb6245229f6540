//! Brokers and their log directories: what they start on, what they refuse, what becomes of failing disks,
//! and what readers get.

mod durable_writes;
mod fetch_sessions;
mod fetches;
mod formatting;
mod idle_partitions;
mod isolation;
pub(crate) mod nearly_full;
mod replicas;
mod starts;
mod throttled_cleaner;
mod tiered;
