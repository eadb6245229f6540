//! The same Streams applications in Rust and in Java. Both take a workload's name and a file of settings,
//! and close when their standard input ends.

use std::env;
use std::path::PathBuf;
use std::process::Command;

use crate::{build_example, jars};

const SOURCE: &str = include_str!("Workloads.java");

/// Returns an example of `klamm-streams`: from the folder `$KLAMM_STREAMS_EXAMPLES`, or newly built.
pub fn example(name: &str) -> Result<PathBuf, String> {
    match env::var_os("KLAMM_STREAMS_EXAMPLES") {
        Some(built) => Ok(PathBuf::from(built).join(name)),
        None => build_example("klamm-streams", name),
    }
}

/// Returns the command of the Rust program.
pub fn rust() -> Result<Command, String> {
    example("workloads").map(Command::new)
}

/// Returns the command of the Java program. It is compiled beforehand, so that its start can be measured.
pub fn java(options: &[&str]) -> Result<Command, String> {
    jars::program("Workloads", SOURCE, options)
}
