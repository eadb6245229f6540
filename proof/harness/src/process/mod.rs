//! Nodes and clusters as real processes, of Klamm or of Apache Kafka.
//!
//! Each type builds on the one before it, and everything is killed when it is dropped:
//! - [`Process`] is a child process.
//! - [`Server`] is a command with a log file. It can be stopped, killed, paused and started again.
//! - [`Node`] is a server with a folder, settings and ports, which can be formatted.
//! - [`Cluster`] is a list of nodes with one metadata quorum.

mod child;
mod cluster;
mod error;
mod node;
mod plan;
mod ports;
mod server;

pub use child::{Process, output_of, read_aside};
pub use cluster::Cluster;
pub use error::Error;
pub use node::{CLUSTER_ID, Node};
pub use plan::{Commands, Member, Roles, Voters};
pub use ports::{free_address, free_port, free_ports_from, free_ports_in_steps};
pub use rustix::process::Signal;
pub use server::{READY, Server, tail};
