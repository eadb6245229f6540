//! The tests of this crate, in one executable so that they are linked once.

mod bad_input;
mod binary;
mod broker;
mod cli;
mod dev_cluster;
mod dump;
mod profiles;
mod round_trip;
mod setup;
