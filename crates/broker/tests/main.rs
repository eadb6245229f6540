//! The tests of this crate, in one executable so that they are linked once.
//!
//! Every test that starts a server belongs here. The unit test build generates machine code only
//! for what its tests reach, and a server reaches the whole crate.

mod cluster;
mod deleted_users;
mod golden;
mod golden_requests;
mod invariants;
mod metrics;
mod quorum;
mod storage;
