//! The software that conformance, chaos and benchmarks run: Apache Kafka, foreign clients, and Klamm's own
//! binary.
//!
//! Foreign software is fetched from its registry on first use, into [`folder`]. Errors are sentences for the
//! person who started the run.

use std::env;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

pub mod client_load;
pub mod everyday;
pub mod failover;
pub mod jars;
pub mod python;
pub mod streams;

/// Returns the folder for fetched software: `$KLAMM_PEERS`, or `~/.cache/klamm-peers`.
pub fn folder() -> PathBuf {
    let cache =
        || PathBuf::from(env::var_os("HOME").unwrap_or_default()).join(".cache/klamm-peers");
    env::var_os("KLAMM_PEERS").map_or_else(cache, PathBuf::from)
}

/// Waits until no other thread or process holds the lock of this name, and holds it until the file
/// is dropped. Fetching takes it, so that nobody uses or overwrites what is half fetched.
pub fn lock(peers: &Path, name: &str) -> io::Result<File> {
    fs::create_dir_all(peers)?;
    let file = File::create(peers.join(format!("{name}.lock")))?;
    file.lock()?;
    Ok(file)
}

/// Builds `klamm` in the profile of the running program, and returns its path.
pub fn build_klamm() -> Result<PathBuf, String> {
    build("klamm", &["--bin", "klamm"]).map(|folder| folder.join("klamm"))
}

/// Builds an example of a package in the profile of the running program, and returns its path.
pub fn build_example(package: &str, example: &str) -> Result<PathBuf, String> {
    build(package, &["--example", example]).map(|folder| folder.join("examples").join(example))
}

/// Returns the folder that cargo has built into.
fn build(package: &str, target: &[&str]) -> Result<PathBuf, String> {
    let mut folder =
        env::current_exe().map_err(|error| format!("cannot find this program's path: {error}"))?;
    folder.pop();
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo
        .args(["build", "--quiet"])
        .args(target)
        .current_dir(env!("CARGO_MANIFEST_DIR"));
    match folder.ends_with("release") {
        // A binary that is measured has the features that users get.
        true => cargo.args(["--release", "-p", package]),
        // The whole workspace has the features of the tests, so nothing is compiled twice.
        false => cargo.arg("--workspace"),
    };
    match cargo
        .status()
        .map_err(|error| format!("cannot run cargo: {error}"))?
        .success()
    {
        true => Ok(folder),
        false => Err(format!("cargo build {} failed", target.join(" "))),
    }
}

/// Runs one step of fetching. If it fails, the error is `what` and the last line of its output.
pub fn fetch_step(command: &mut Command, what: &str) -> Result<(), String> {
    let output = command
        .output()
        .map_err(|error| format!("{what}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said);
    let last = said
        .lines()
        .rfind(|line| !line.trim().is_empty())
        .unwrap_or("it said nothing");
    Err(format!("{what}: {last}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_keeps_others_out_until_it_is_dropped() {
        let peers = tempfile::tempdir().unwrap();
        let held = lock(peers.path(), "maven").unwrap();
        let other = File::open(peers.path().join("maven.lock")).unwrap();
        assert!(other.try_lock().is_err());

        drop(held);
        other.lock().unwrap();
    }
}
