//! The machine that the figures are taken on: what it is, what its host withholds, and its page cache.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::Path;
use std::process::Command;
use std::{fmt, io, thread};

use rustix::fs::Advice;
use serde_json::{Value, json};

use crate::failure::{Failure, Result};
use crate::target::KAFKA_VERSION;

const STAT: &str = "/proc/stat";
/// More than the largest load writes to its three replicas.
const PREFAULTED_BYTES: u64 = 2_500_000_000;

/// The hardware and the kernel.
pub(crate) struct Machine {
    cores: usize,
    processor: String,
    memory_gib: u64,
    kernel: String,
}

impl Machine {
    pub(crate) fn look() -> Self {
        let info = |path: &str, key: &str| {
            let text = fs::read_to_string(path).unwrap_or_default();
            let line = text
                .lines()
                .find(|line| line.starts_with(key))
                .map(str::to_owned);
            line.and_then(|line| Some(line.split_once(':')?.1.trim().to_owned()))
                .unwrap_or_default()
        };
        let memory = info("/proc/meminfo", "MemTotal");
        let kib: u64 = memory.trim_end_matches(" kB").parse().unwrap_or(0);
        Self {
            cores: thread::available_parallelism().map_or(1, usize::from),
            processor: info("/proc/cpuinfo", "model name"),
            memory_gib: kib >> 20,
            kernel: said("uname", &["-sr"]),
        }
    }

    pub(crate) fn from_json(json: &Value) -> Option<Self> {
        Some(Self {
            cores: json["cores"].as_u64()?.try_into().ok()?,
            processor: json["processor"].as_str()?.to_owned(),
            memory_gib: json["memory_gib"].as_u64()?,
            kernel: json["kernel"].as_str()?.to_owned(),
        })
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "cores": self.cores,
            "processor": self.processor,
            "memory_gib": self.memory_gib,
            "kernel": self.kernel,
            "kafka": KAFKA_VERSION,
        })
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            cores,
            processor,
            memory_gib,
            kernel,
        } = self;
        write!(
            f,
            "{cores} cores of {processor}, {memory_gib} GiB, {kernel}, "
        )?;
        write!(f, "Apache Kafka {KAFKA_VERSION} with a heap of 1 GB")
    }
}

/// Returns the time for which a virtual machine's cores wanted to run and its host did not let them, since its start.
pub(crate) fn stolen_seconds() -> Result<f64> {
    let stat = fs::read_to_string(STAT).map_err(Failure::doing(STAT))?;
    let ticks =
        stolen_ticks(&stat).ok_or_else(|| Failure::Other(format!("no stolen time in {STAT}")))?;
    Ok(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// The first line has the sums of all cores: user, nice, system, idle, iowait, irq, softirq and then steal.
fn stolen_ticks(stat: &str) -> Option<u64> {
    stat.lines()
        .next()?
        .strip_prefix("cpu ")?
        .split_whitespace()
        .nth(7)?
        .parse()
        .ok()
}

/// Writes a file to the disk, and asks the kernel to take it out of the page cache.
pub(crate) fn evict(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    file.sync_data()?;
    Ok(rustix::fs::fadvise(&file, 0, None, Advice::DontNeed)?)
}

/// Allocates and frees page cache, so that the next pages that the kernel allocates are backed by real memory.
///
/// A virtual machine can return free pages to its host within seconds, and using such a page again costs ten times
/// as much. A load's time would otherwise depend on how long ago the broker deleted the previous round's files.
pub(crate) fn prefault_page_cache(folder: &Path, divisor: u32) -> io::Result<()> {
    // Reading a sparse file fills the page cache without any disk I/O.
    let file = tempfile::tempfile_in(folder)?;
    file.set_len(PREFAULTED_BYTES / u64::from(divisor))?;
    io::copy(
        &mut BufReader::with_capacity(1 << 20, file),
        &mut io::sink(),
    )
    .map(drop)
}

/// The first line of what a program says; empty if it cannot be run.
pub(crate) fn said(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program)
        .args(arguments)
        .output()
        .map(|output| output.stdout);
    String::from_utf8_lossy(&output.unwrap_or_default())
        .lines()
        .next()
        .unwrap_or_default()
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stolen_time_is_that_of_all_cores() {
        assert_eq!(
            stolen_ticks("cpu  1 2 3 4 5 6 7 80 9 10\ncpu0 1 2 3 4 5 6 7 40 9 10\n"),
            Some(80)
        );
        assert_eq!(stolen_ticks("cpu  1 2 3 4\ncpu0 1 2 3 4\n"), None);
    }
}
