//! The tests of this crate, in one executable so that they are linked once.

mod golden;
mod large_records;
mod produce;
mod properties;
