//! The same Streams applications in Rust and in Java. Both take a workload's name and a file of settings,
//! and close when their standard input ends.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use crate::jars::{self, Jars};
use crate::{build_example, fetch_step, folder};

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
    let (jars, classes) = (jars::fetch(&folder(), &Jars::TOOLS)?, folder().join("streams"));
    let (source, compiled) = (classes.join("Workloads.java"), classes.join("compiled"));
    if fs::read_to_string(&compiled).ok().as_deref() != Some(SOURCE) {
        let said = |error: std::io::Error| format!("{}: {error}", classes.display());
        fs::create_dir_all(&classes).and_then(|()| fs::write(&source, SOURCE)).map_err(said)?;
        let mut javac = Command::new("javac");
        javac.args(["-proc:none", "-cp"]).arg(jars.join("*")).arg(&source);
        fetch_step(&mut javac, "Workloads.java could not be compiled with javac")?;
        fs::rename(source, compiled).map_err(said)?;
    }
    let mut command = jars::jvm(&jars, options);
    // The last class path counts.
    command.arg("-cp").arg(format!("{}/*:{}", jars.display(), classes.display())).arg("Workloads");
    Ok(command)
}
