//! The tests of the HTTP crate.

mod exposition;
mod places;
mod server;
