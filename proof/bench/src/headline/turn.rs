//! One broker's turn: its cluster is started once, and takes all loads one after the other.

use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use klamm_peers::everyday::Clients;
use tempfile::TempDir;

use super::ladder;
use super::saved::{Point, Saved, Side};
use crate::failure::{Failure, Result};
use crate::load::everyday::{Everyday, LONE_RATE, PARTITIONS, RATE, Round, SETTINGS, warm_up};
use crate::process::kill;
use crate::table::figure;
use crate::target::{Cluster, Launcher, Target};
use crate::wire::Topic;

pub(super) const ROUNDS: usize = 3;
/// The rate and the sizes at which the cost of idle partitions is measured.
pub(super) const SLOW_RATE: u32 = 500;
pub(super) const SIZES: [i32; 3] = [6, 960, 9_600];
/// Kafka is not given its largest topic with less time than this, since creating it takes most of that.
const KAFKA_LARGEST_TIME: Duration = Duration::from_secs(150);
/// The warm-up leaves the time of so many rounds for the steps up to the ladder.
const AFTER_WARM_UP: u32 = 65;

/// A turn, and the file that its results go to.
pub(super) struct Turn<'a> {
    pub(super) target: Target,
    pub(super) began: Instant,
    pub(super) deadline: Instant,
    pub(super) saved: &'a mut Saved,
    pub(super) path: &'a Path,
    pub(super) failures: usize,
}

/// The loads on one topic.
#[derive(Clone, Copy, PartialEq)]
enum Step {
    Usual,
    Lone,
    Slow(i32),
    Ladder,
}

impl Step {
    /// The ladder leaves gigabytes to be written, so only the largest topic, which is never deleted, follows it.
    const ALL: [Self; 6] = [
        Self::Usual,
        Self::Lone,
        Self::Slow(SIZES[0]),
        Self::Slow(SIZES[1]),
        Self::Ladder,
        Self::LAST,
    ];
    const LAST: Self = Self::Slow(SIZES[2]);

    fn name(self) -> String {
        match self {
            Self::Usual => "the usual load".to_owned(),
            Self::Lone => "the lone record".to_owned(),
            Self::Slow(partitions) => {
                format!("{} partitions", crate::table::thousands(partitions.into()))
            }
            Self::Ladder => "the ladder of rates".to_owned(),
        }
    }
}

impl Turn<'_> {
    /// Returns the folders of the cluster, which has ended. Fails only if the results cannot be saved.
    pub(super) fn run(&mut self, launcher: &Launcher) -> Result<Vec<TempDir>> {
        rustix::fs::sync();
        let start = || {
            let mut cluster = Cluster::create(launcher, self.target, &SETTINGS)?;
            cluster.start().map(|()| cluster)
        };
        // Another process may take a free port before the node does.
        let cluster = match start().or_else(|_| start()) {
            Ok(cluster) => cluster,
            Err(failure) => return self.fail("the start", &failure).map(|()| Vec::new()),
        };
        let (done, is_done) = channel::<()>();
        let (pids, left) = (cluster.pids(), self.left());
        thread::scope(|scope| {
            // Every wait ends once the nodes are gone. Their ids stay theirs, since they are not waited for.
            scope.spawn(move || {
                if is_done.recv_timeout(left) == Err(RecvTimeoutError::Timeout) {
                    pids.into_iter().for_each(kill);
                }
            });
            let _done = done;
            Step::ALL
                .into_iter()
                .enumerate()
                .try_for_each(|(number, step)| self.attempt(&cluster, number, step))
        })?;
        Ok(vec![cluster.into_folder()])
    }

    fn attempt(&mut self, cluster: &Cluster, number: usize, step: Step) -> Result<()> {
        let is_long = self.target == Target::Kafka && step == Step::LAST;
        if self.left()
            <= if is_long {
                KAFKA_LARGEST_TIME
            } else {
                Duration::ZERO
            }
        {
            return self.leave_out(format!("{} (no time was left)", step.name()));
        }
        self.say(&step.name());
        match self.step(cluster, &format!("headline-{number}"), step) {
            Ok(()) => Ok(()),
            Err(_) if self.left().is_zero() => {
                self.leave_out(format!("{} (the time ran out)", step.name()))
            }
            Err(failure) => self.fail(&step.name(), &failure),
        }
    }

    fn step(&mut self, cluster: &Cluster, name: &str, step: Step) -> Result<()> {
        let partitions = if let Step::Slow(partitions) = step {
            partitions
        } else {
            PARTITIONS
        };
        let topic = Topic::create_replicated(&cluster.addresses(), name, partitions, &[])?;
        let measured = self.measure(cluster, &topic, step);
        if step != Step::LAST {
            // The next step must not pay for this topic, also if this one has failed.
            let deleted = cluster.delete(&topic);
            rustix::fs::sync();
            return measured.and(deleted);
        }
        measured
    }

    fn measure(&mut self, cluster: &Cluster, topic: &Topic, step: Step) -> Result<()> {
        let clients = if step == Step::Lone {
            Clients::Lone
        } else {
            Clients::Plain
        };
        let mut load = Everyday::start(cluster, topic, clients, Some(self.deadline))?;
        let window = Duration::from_secs(self.side().seconds.into());
        let first = match step {
            Step::Usual | Step::Ladder => RATE,
            Step::Lone | Step::Slow(_) => SLOW_RATE,
        };
        // The clients connect in this round.
        load.round(first, window)?;
        if step == Step::Usual && self.target == Target::Kafka {
            let spare = self.left().saturating_sub(AFTER_WARM_UP * window).as_secs() as u32;
            self.side().warm_up_cap = self.side().warm_up_cap.min(spare).max(1);
            let cap = Duration::from_secs(self.side().warm_up_cap.into());
            let began = Instant::now();
            self.side().warm_up = warm_up(cap, || self.round(&mut load, RATE, 2 * window))?;
            self.side().warm_up_seconds = began.elapsed().as_secs();
        }
        match step {
            Step::Usual => self.point(&mut load, (RATE, PARTITIONS), 2 * window),
            Step::Lone => self.point(&mut load, (LONE_RATE, PARTITIONS), window),
            Step::Slow(partitions) => self.point(&mut load, (SLOW_RATE, partitions), window),
            Step::Ladder => {
                while let Some(rate) = ladder::next(&self.side().ladder()) {
                    self.point(&mut load, (rate, PARTITIONS), window)?;
                }
                Ok(())
            }
        }
    }

    fn point(
        &mut self,
        load: &mut Everyday<'_>,
        (rate, partitions): (u32, i32),
        time: Duration,
    ) -> Result<()> {
        let rounds = (0..ROUNDS)
            .map(|_| self.round(load, rate, time))
            .collect::<Result<_>>()?;
        self.side().points.push(Point {
            rate,
            partitions,
            rounds,
        });
        self.saved.write(self.path)
    }

    fn round(&self, load: &mut Everyday<'_>, rate: u32, time: Duration) -> Result<Round> {
        let round = load.round(rate, time)?;
        let Round {
            cores,
            compiler_cores,
            client_cores,
            stolen_cores,
            p50_ms,
            p99_ms,
            ..
        } = round;
        let (p50, p99) = (figure(p50_ms), figure(p99_ms));
        self.say(&format!(
            "  {rate}/s: {cores:.3} cores (compilers {compiler_cores:.3}), clients {client_cores:.2}, \
             stolen {stolen_cores:.2}, p50 {p50} ms, p99 {p99} ms"
        ));
        Ok(round)
    }

    fn fail(&mut self, what: &str, failure: &Failure) -> Result<()> {
        self.failures += 1;
        self.say(&failure.to_string());
        let reason = failure.to_string();
        self.leave_out(format!(
            "{what} (failed: {})",
            reason.lines().next().unwrap_or_default()
        ))
    }

    fn leave_out(&mut self, what: String) -> Result<()> {
        self.say(&format!("not measured: {what}"));
        self.side().missing.push(what);
        self.saved.write(self.path)
    }

    fn side(&mut self) -> &mut Side {
        self.saved.side_mut(self.target)
    }

    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    fn say(&self, text: &str) {
        eprintln!(
            "{:4} s {}: {text}",
            self.began.elapsed().as_secs(),
            self.target
        );
    }
}
