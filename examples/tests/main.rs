//! The tests of the examples and of the Rust tutorial.

mod examples;
mod rolling_deployment;
mod tutorial;
mod web_service;
