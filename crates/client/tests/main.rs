//! The tests of this crate, in one executable so that they are linked once.

mod acknowledgements;
mod changed_topics;
mod embedded;
mod exported_metrics;
mod former_topics;
mod handlers;
mod hung_brokers;
mod networks;
mod partitions;
mod run;
mod scripted;
mod tokens;
mod waits;
mod without_broker;
