//! Runs the built binary.

mod broker;

use std::io;
use std::process::{Command, Output, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use klamm_harness::isolation;
use klamm_harness::process::Server;

pub(crate) use broker::{Broker, start_command};

const SCRATCH_DISK: &str = "KLAMM_TEST_SCRATCH_DISK";

/// Tests that open hundreds of sockets hold this lock, so that 1,024 file descriptors are enough.
pub(crate) fn lock_many_sockets() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What a run left behind.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl From<Output> for Run {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code().expect("it was not killed by a signal"),
            out: String::from_utf8(output.stdout).expect("klamm prints text here"),
            err: String::from_utf8(output.stderr).expect("messages are text"),
        }
    }
}

/// The binary with these arguments, and an environment that does not change what it does.
pub(crate) fn command(arguments: &[&str]) -> Command {
    let mut command = isolated(env!("CARGO_BIN_EXE_klamm"));
    command.args(arguments);
    command
}

/// The same for a program that runs the binary. Its nodes get a scratch disk, so neither the free
/// space on the volume nor other processes' writes affect them.
pub(crate) fn isolated(program: &str) -> Command {
    let mut command = isolation::command(program);
    command.env(SCRATCH_DISK, "1").stdin(Stdio::null());
    command
}

/// Gives a node the production disk, for tests of crashes, damaged files and full volumes.
pub(crate) fn on_real_disk(mut node: Command) -> Command {
    node.env_remove(SCRATCH_DISK);
    node
}

/// Reads a size, such as `RssAnon:`, from a node's `/proc/PID/status`.
pub(crate) fn memory_kib(node: &Server, field: &str) -> i64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid().unwrap())).unwrap();
    let value = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = value.unwrap().trim().strip_suffix(" kB").unwrap();
    kib.parse().unwrap()
}

/// Runs to the end.
pub(crate) fn klamm(arguments: &[&str]) -> Run {
    command(arguments)
        .output()
        .expect("the binary was built")
        .into()
}

/// Runs with a standard output that nobody reads any more.
pub(crate) fn klamm_into_closed_pipe(arguments: &[&str]) -> Run {
    let (reader, writer) = io::pipe().expect("the system has a pipe");
    drop(reader);
    let child = command(arguments)
        .stdout(writer)
        .stderr(Stdio::piped())
        .spawn();
    child
        .and_then(|child| child.wait_with_output())
        .expect("the binary was built")
        .into()
}
