//! The tests of this crate, in one executable so that they are linked once.

mod cluster;
mod golden;
mod golden_requests;
mod metrics;
mod quorum;
mod storage;
