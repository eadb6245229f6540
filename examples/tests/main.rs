//! The tests of the examples and of the Rust tutorial.

mod examples;
mod tutorial;
