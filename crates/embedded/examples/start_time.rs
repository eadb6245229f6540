//! Measures how long a broker and a cluster take to start.

use std::io::{self, Write};
use std::time::Instant;

fn main() -> io::Result<()> {
    measure("broker", 21, klamm_embedded::Broker::start)?;
    measure("cluster of three", 5, klamm_embedded::Cluster::start)
}

fn measure<T>(name: &str, runs: usize, start: fn() -> T) -> io::Result<()> {
    let mut times = Vec::new();
    for _ in 0..runs {
        let began = Instant::now();
        let _running = start();
        times.push(began.elapsed());
    }
    times.sort();
    writeln!(
        io::stdout(),
        "{name}: median {:.0?}, slowest {:.0?} of {runs} starts",
        times[runs / 2],
        times[runs - 1]
    )
}
