//! The tests of the HTTP crate.

mod bodies;
mod exposition;
mod guard;
mod places;
mod server;
