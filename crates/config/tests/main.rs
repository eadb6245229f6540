//! The tests of this crate, in one executable so that they are linked once.

mod alter;
mod describe;
mod load;
mod reference;
mod table;
