//! Nodes of `klamm-broker` inside the test's process, each with threads of its own.
//!
//! A [`Node`] is one of them, and a [`Cluster`] has several that know each other by name. A
//! [`Client`] sends them single requests, for which [`requests`] has the usual forms. Everything
//! here panics where a test should fail.
//!
//! Tests of Klamm's libraries use `klamm-embedded` instead, as their users do.

mod client;
mod cluster;
mod names;
mod node;
pub mod requests;
mod run;
mod shortcuts;

pub use client::{Client, connect, framed, read_frame};
pub use cluster::{CLUSTER_ID, Cluster, Role};
pub use node::{CONTROLLER, Node, PLAINTEXT, format_options};
pub use requests::Resource;
