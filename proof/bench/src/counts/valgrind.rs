//! Counting with Valgrind, which needs no counters of the processor and no privileges.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use klamm_harness::process::output_of;

use crate::failure::{Failure, Result};

/// Without Valgrind, these calls do not enter the kernel.
const CLOCK_CALLS: [&str; 2] = ["clock_gettime", "gettimeofday"];
/// The name for a write of eight bytes, which wakes a thread through an eventfd.
const WAKE: &str = "wake";
/// The number of these calls depends on which events coincide.
pub(super) const WAITS: [&str; 3] = ["epoll_wait", "futex", WAKE];

/// The counts of all processes over some seconds.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) instructions: u64,
    /// System calls by name.
    pub(super) calls: BTreeMap<String, u64>,
    pub(super) seconds: f64,
}

pub(super) fn check_installed() -> Result<()> {
    output_of(Command::new("valgrind").arg("--version"))?;
    Ok(())
}

/// Returns the words that precede a program that is to be counted. Valgrind's files go into the folder.
pub(super) fn command_line(folder: &Path) -> Vec<String> {
    let words = [
        "valgrind",
        "--tool=callgrind",
        "--instr-atstart=no",
        "--trace-syscalls=yes",
    ];
    let files = [
        ("--log-file", "calls-%p"),
        ("--callgrind-out-file", "dump-%p"),
        ("--vgdb-prefix", "vgdb"),
    ];
    let files = files.map(|(option, name)| format!("{option}={}", folder.join(name).display()));
    words.map(str::to_owned).into_iter().chain(files).collect()
}

/// Processes that run under [`command_line`], and how far they have been counted.
pub(super) struct Counter {
    folder: PathBuf,
    /// Each one's id, and the bytes of its trace that are counted.
    processes: Vec<(u32, usize)>,
    dumps: u32,
    since: Instant,
}

impl Counter {
    pub(super) fn begin(folder: &Path, pids: Vec<u32>) -> Result<Self> {
        pids.iter()
            .try_for_each(|pid| tell(folder, *pid, "instrumentation on"))?;
        let processes = pids.into_iter().map(|pid| (pid, 0)).collect();
        let mut counter = Self {
            folder: folder.to_owned(),
            processes,
            dumps: 0,
            since: Instant::now(),
        };
        counter.take().map(|_| counter)
    }

    /// Returns the counts since the last call.
    pub(super) fn take(&mut self) -> Result<Tally> {
        let seconds = std::mem::replace(&mut self.since, Instant::now())
            .elapsed()
            .as_secs_f64();
        let mut tally = Tally {
            seconds,
            ..Tally::default()
        };
        self.dumps += 1;
        for (pid, _) in &self.processes {
            tell(&self.folder, *pid, "dump")?;
        }
        for (pid, counted) in &mut self.processes {
            let dump = read(&self.folder.join(format!("dump-{pid}.{}", self.dumps)))?;
            let dump = String::from_utf8_lossy(&dump);
            let total = dump
                .lines()
                .find_map(|line| line.strip_prefix("totals: ")?.parse::<u64>().ok());
            tally.instructions +=
                total.ok_or_else(|| Failure::Other("Valgrind's dump has no total".into()))?;
            let trace = read(&self.folder.join(format!("calls-{pid}")))?;
            for name in String::from_utf8_lossy(&trace[*counted..])
                .lines()
                .filter_map(call_in)
            {
                *tally.calls.entry(name.to_owned()).or_default() += 1;
            }
            *counted = trace.len();
        }
        Ok(tally)
    }
}

fn tell(folder: &Path, pid: u32, order: &str) -> Result<()> {
    let mut vgdb = Command::new("vgdb");
    vgdb.arg(format!("--vgdb-prefix={}", folder.join("vgdb").display()))
        .arg(format!("--pid={pid}"));
    output_of(vgdb.args(order.split(' ')))?;
    Ok(())
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).map_err(Failure::doing(path.display().to_string()))
}

/// Returns the name of the call that begins in a line of the trace. A call that may block ends in a later line.
fn call_in(line: &str) -> Option<&str> {
    let (_, call) = line.strip_prefix("SYSCALL[")?.split_once(") ")?;
    let name = call.split([' ', '(']).next()?.trim_start_matches("sys_");
    let name = if name == "write" && call.contains(", 8 )") {
        WAKE
    } else {
        name
    };
    (name != "..." && !CLOCK_CALLS.contains(&name)).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_call_that_enters_the_kernel_counts_once() {
        let trace = "SYSCALL[593,9](228) sys_clock_gettime( 1, 0x669bea0 )[sync] --> Success(0x0)\n\
                     SYSCALL[593,9](1) sys_write ( 33, 0x669be30, 8 ) --> [async] ...\n\
                     SYSCALL[593,9](1) ... [async] --> Success(0x8)\n\
                     SYSCALL[593,9](1) sys_write ( 2, 0x669be30, 88 ) --> [async] ...\n\
                     ==593== Events    : Ir\n";
        assert_eq!(
            trace.lines().filter_map(call_in).collect::<Vec<_>>(),
            [WAKE, "write"]
        );
    }
}
