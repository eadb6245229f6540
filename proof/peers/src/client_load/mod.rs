//! One load for the Java client and for librdkafka; `klamm-bench` has the same for `klamm-client`.
//!
//! The arguments are `MODE COUNT SIZE PARTITIONS PRODUCER_SETTINGS CONSUMER_SETTINGS TOPIC…`, with settings as
//! `name=value,…`. New clients send and receive COUNT keyed records for each topic. The program prints seconds,
//! one number a line:
//! - `throughput`: the process's CPU time for producing with every delivery checked, then that for consuming.
//! - `latency`: for each record, the time from sending to receiving it.

use std::fs;
use std::process::Command;

use crate::{fetch_step, folder, jars};

/// Returns the command of the Java program.
pub fn java() -> Result<Command, String> {
    jars::program(
        "ClientLoad",
        include_str!("ClientLoad.java"),
        &[
            "-Xms512m",
            "-Xmx512m",
            "-XX:-UseDynamicNumberOfCompilerThreads",
        ],
    )
}

/// Compiles the C program against the system's librdkafka, and returns its command.
pub fn librdkafka() -> Result<Command, String> {
    let (source, program) = (folder().join("client_load.c"), folder().join("client_load"));
    fs::create_dir_all(folder())
        .and_then(|()| fs::write(&source, include_str!("client_load.c")))
        .map_err(|error| format!("{}: {error}", source.display()))?;
    let mut cc = Command::new("cc");
    cc.args(["-std=gnu23", "-O2", "-o"])
        .arg(&program)
        .arg(source)
        .arg("-lrdkafka");
    fetch_step(&mut cc, "a C compiler and librdkafka-dev are needed")?;
    Ok(Command::new(program))
}
