//! The machine that the figures are taken on: what it is, what its host withholds, and its page cache.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::{fmt, io, thread};

use rustix::fs::Advice;
use serde_json::{Value, json};

use crate::failure::{Failure, Result};
use crate::target::KAFKA_VERSION;

const STAT: &str = "/proc/stat";

/// The hardware and the kernel.
pub(crate) struct Machine {
    cores: usize,
    processor: String,
    memory_gib: u64,
    kernel: String,
}

impl Machine {
    pub(crate) fn look() -> Self {
        let cpuinfo = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        Self {
            cores: thread::available_parallelism().map_or(1, usize::from),
            processor: field(&cpuinfo, "model name").unwrap_or_default().to_owned(),
            memory_gib: meminfo_bytes(&meminfo, "MemTotal").unwrap_or(0) >> 30,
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

/// Returns the value in the first `key: value` line of a file in `/proc`.
fn field<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = fields.find(|(name, _)| name.trim() == key)?;
    Some(value.trim())
}

/// Returns an amount from the text of `/proc/meminfo`.
pub(crate) fn meminfo_bytes(meminfo: &str, key: &str) -> Option<u64> {
    let kib: u64 = field(meminfo, key)?.strip_suffix(" kB")?.parse().ok()?;
    Some(kib << 10)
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
    fn an_amount_of_memory_is_found_by_its_whole_name() {
        let meminfo = "SwapCached:  1 kB\nCached:   2048 kB\nHugePages_Total:  0\n";
        assert_eq!(meminfo_bytes(meminfo, "Cached"), Some(2 << 20));
        assert_eq!(meminfo_bytes(meminfo, "Swap"), None);
        assert_eq!(meminfo_bytes(meminfo, "HugePages_Total"), None);
    }

    #[test]
    fn the_stolen_time_is_that_of_all_cores() {
        assert_eq!(
            stolen_ticks("cpu  1 2 3 4 5 6 7 80 9 10\ncpu0 1 2 3 4 5 6 7 40 9 10\n"),
            Some(80)
        );
        assert_eq!(stolen_ticks("cpu  1 2 3 4\ncpu0 1 2 3 4\n"), None);
    }
}
