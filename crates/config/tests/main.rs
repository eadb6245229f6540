//! The tests of this crate, in one executable so that they are linked once.

mod alter;
mod describe;
mod load;
mod pattern;
mod properties;
mod reference;
mod table;
