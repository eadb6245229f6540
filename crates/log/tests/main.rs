//! The tests of this crate, in one executable so that they are linked once.

mod claims;
mod compaction;
mod crash;
mod cuts;
mod dirs;
mod golden;
mod journal;
mod log;
mod machine;
mod many;
mod missing_indexes;
mod model;
mod moves;
mod record_sync;
mod repair;
mod support;
mod trash;
mod unreadable_trash;
