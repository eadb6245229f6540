//! The headline set: the everyday load on a cluster of Klamm, of its static binary and of Apache Kafka in turn,
//! within a limit of time, and the part of `docs/performance.md` that shows it.
//!
//! Results are saved after every measurement. One that fails or does not fit is named on the page, and the
//! others go on.

mod chart;
mod ladder;
mod page;
mod saved;
mod turn;

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use klamm_peers::everyday::Clients;

use crate::failure::{Failure, Result};
use crate::machine::{Machine, said};
use crate::process::raise_descriptor_limit;
use crate::target::{KAFKA_VERSION, Launcher, Target, existing, named_or_built};
use saved::{Saved, Side};
use turn::Turn;

/// The turns divide the time by these weights. Kafka needs more, for its start and its warm-up.
const KLAMM_WEIGHT: f64 = 0.42;
const KAFKA_WEIGHT: f64 = 0.58;
/// Time that is kept for deleting the clusters' files. A slow disk takes longer, but the page is written by then.
const CLEAN_UP: Duration = Duration::from_secs(30);

/// The headline set of docs/performance.md: the everyday load on Klamm, then on Apache Kafka
#[derive(clap::Args, Debug)]
pub(crate) struct Headline {
    /// The broker's binary; without it the release build is made and taken
    #[arg(long, value_name = "FILE")]
    klamm: Option<PathBuf>,

    /// The static binary of a release, which gets a turn and a column of its own
    #[arg(long = "static", value_name = "FILE", required_if_eq("only", "static"))]
    static_binary: Option<PathBuf>,

    /// The limit of time; measurements that do not fit are left out, and named
    #[arg(long, value_name = "N", default_value_t = 14, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,

    /// Seconds of a round; twice as many at 2,000 records a second, and in the warm-up
    #[arg(long, value_name = "S", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,

    /// The longest warm-up of the JVMs, in seconds
    #[arg(long, value_name = "S", default_value_t = 240)]
    warm_up: u32,

    /// Measure only this broker, and keep the others' saved results; the page then says so
    #[arg(long, value_parser = ["klamm", "static", "kafka"])]
    only: Option<String>,

    /// Measure nothing: write the page and its charts from the saved results
    #[arg(long, conflicts_with = "only")]
    no_run: bool,

    /// The saved results
    #[arg(long, value_name = "FILE", default_value = "proof/bench/headline.json")]
    json: PathBuf,

    /// The page whose marked part is replaced; the charts go into `images` beside it
    #[arg(long, value_name = "FILE", default_value = "docs/performance.md")]
    write: PathBuf,

    /// Where the brokers' data goes
    #[arg(long, value_name = "DIR", default_value_os_t = std::env::temp_dir())]
    data: PathBuf,
}

impl Headline {
    pub(crate) fn run(&self) -> Result<()> {
        // A wrong path must not be noticed only after the measurements.
        page::check(&self.write)?;
        let keeps = self.no_run || (self.only.is_some() && self.json.exists());
        let mut saved = if keeps {
            Saved::read(&self.json)?
        } else {
            Saved::default()
        };
        let failures = if self.no_run {
            0
        } else {
            self.measure(&mut saved)?
        };
        println!("{}", page::write(&saved, &self.write)?);
        match failures {
            0 => Ok(()),
            _ => Err(Failure::Other(format!(
                "{failures} measurements failed; the page names them"
            ))),
        }
    }

    /// Returns the targets in their order, each with the share of the time at which its turn ends.
    fn turns(&self) -> Vec<(Target, f64)> {
        let mut turns = vec![
            ("klamm", Target::Klamm, KLAMM_WEIGHT),
            ("static", Target::OtherBuild, KLAMM_WEIGHT),
            ("kafka", Target::Kafka, KAFKA_WEIGHT),
        ];
        turns
            .retain(|(_, target, _)| *target != Target::OtherBuild || self.static_binary.is_some());
        turns.retain(|(name, ..)| self.only.as_ref().is_none_or(|only| only == name));
        let total: f64 = turns.iter().map(|(.., weight)| weight).sum();
        let mut used = 0.0;
        let with_share = |(_, target, weight): (&str, Target, f64)| {
            used += weight;
            (target, used / total)
        };
        turns.into_iter().map(with_share).collect()
    }

    /// Returns how many measurements failed.
    fn measure(&self, saved: &mut Saved) -> Result<usize> {
        raise_descriptor_limit()?;
        let other_build = self.static_binary.as_deref().map(existing).transpose()?;
        let launcher = Launcher {
            klamm: named_or_built(self.klamm.as_deref())?,
            other_build,
            folder: self.data.clone(),
        };
        Clients::Plain.command()?;
        let machine = Machine::look();
        (saved.machine, saved.machine_cores) = (machine.to_string(), machine.cores);
        let (began, limit) = (
            Instant::now(),
            Duration::from_secs(60 * u64::from(self.minutes)),
        );
        let run = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs();
        // Deleting many files slows the creation of others, so all folders stay until the end.
        let (mut folders, mut failures) = (Vec::new(), 0);
        for (target, share) in self.turns() {
            let version = match target {
                Target::Kafka => KAFKA_VERSION.to_owned(),
                _ => said(&launcher.binary(target)?.to_string_lossy(), &["--version"]),
            };
            let (seconds, warm_up_cap) = (self.seconds, self.warm_up);
            *saved.side_mut(target) = Side {
                run,
                version,
                seconds,
                warm_up_cap,
                ..Side::default()
            };
            saved.write(&self.json)?;
            let deadline = began + limit.mul_f64(share).min(limit - CLEAN_UP);
            let mut turn = Turn {
                target,
                began,
                deadline,
                saved,
                path: &self.json,
                failures: 0,
            };
            folders.extend(turn.run(&launcher)?);
            failures += turn.failures;
            page::write(saved, &self.write)?;
        }
        let minutes = began.elapsed().as_secs_f64() / 60.0;
        eprintln!("the page is written after {minutes:.1} minutes; deleting the clusters' files");
        thread::scope(|scope| {
            for folder in folders {
                scope.spawn(|| drop(folder));
            }
        });
        Ok(failures)
    }
}
