//! The tests of this crate, in one executable so that they are linked once.

mod embedded;
mod partitions;
#[path = "released/main.rs"]
mod released;
mod scripted;
mod waits;
