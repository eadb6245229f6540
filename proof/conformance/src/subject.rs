//! A broker under test, and a run of all checks against it.

use std::fs;
use std::io;
use std::num::NonZeroUsize;
use std::panic::resume_unwind;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use klamm_harness::process::{Node, Roles};
use klamm_peers::jars::Jars;
use tempfile::TempDir;

use crate::nodes::{self, Software};
use crate::peers::Peers;
use crate::schedule::{Schedule, Series};
use crate::scorecard::{Origin, Outcome, Score, progress};
use crate::skips;
use crate::stage::{Check, Needs, Stage};
use crate::transcript::Transcript;
use crate::verdict::{Fault, Verdict};

/// What is tested.
pub(crate) enum Subject {
    /// Somebody else's process, known by its address.
    Address(String),
    /// Nodes that the run starts itself.
    Software(Software),
}

/// How a run goes about it.
pub(crate) struct Run<'a> {
    pub(crate) peers: &'a Peers,
    pub(crate) is_full: bool,
    /// How many checks run at a time, if the command line says so.
    pub(crate) jobs: Option<NonZeroUsize>,
    /// The folder for transcripts.
    pub(crate) transcripts: &'a Path,
}

/// Prints a text in one piece.
type Say = fn(&str) -> io::Result<()>;

/// The node that serves all checks that need only an address.
struct Shared {
    address: String,
    /// Kept for its end: the node is killed and its folder removed after the last check.
    _node: Option<(Node, TempDir)>,
}

impl Subject {
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Address(address) => address.clone(),
            Self::Software(software) => software.name().to_owned(),
        }
    }

    /// Returns what is tested, as `klamm 0.1.0 (75f4ba5c)` or `4.4.0`.
    pub(crate) fn version(&self) -> io::Result<String> {
        Ok(match self {
            Self::Address(_) => "unknown".to_owned(),
            Self::Software(Software::Kafka) => Jars::BROKER.version.to_owned(),
            Self::Software(Software::Klamm(binary)) => {
                String::from_utf8_lossy(&Command::new(binary).arg("--version").output()?.stdout)
                    .trim()
                    .to_owned()
            }
        })
    }

    /// Whether a reader can find the code by this version. Klamm's has the commit in brackets.
    pub(crate) fn is_identified_by(&self, version: &str) -> bool {
        matches!(self, Self::Software(Software::Kafka)) || version.ends_with(')')
    }

    /// Most checks wait for nodes and timeouts, so three keep two cores busy. Kafka's JVMs miss time
    /// limits when they share the processors, and the compatibility page would blame Kafka for it.
    fn usual_jobs(&self) -> usize {
        match self {
            Self::Software(Software::Kafka) => 1,
            _ => 3,
        }
    }

    /// Runs the checks, `say`ing how each went. Returns the scores in the order of the checks.
    pub(crate) fn run(
        &self,
        checks: &[&Check],
        run: &Run<'_>,
        origin: &Origin,
        say: Say,
    ) -> io::Result<Vec<Score>> {
        let jobs = run.jobs.map_or(self.usual_jobs(), NonZeroUsize::get);
        let Schedule { together, alone } = Schedule::new(checks, jobs);

        let next = AtomicUsize::new(0);
        let work = || -> io::Result<Vec<(usize, Score)>> {
            let mut scores = Vec::new();
            while let Some(series) = together.get(next.fetch_add(1, Ordering::Relaxed)) {
                scores.extend(self.run_series(series, run, origin, say)?);
            }
            Ok(scores)
        };
        let done: io::Result<Vec<_>> = thread::scope(|scope| {
            let workers: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
            workers
                .into_iter()
                .map(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        });
        let mut scores = done?.concat();
        scores.extend(self.run_series(&alone, run, origin, say)?);
        scores.sort_by_key(|(row, _)| *row);
        Ok(scores.into_iter().map(|(_, score)| score).collect())
    }

    fn run_series(
        &self,
        series: &Series<'_>,
        run: &Run<'_>,
        origin: &Origin,
        say: Say,
    ) -> io::Result<Vec<(usize, Score)>> {
        let folder = run
            .transcripts
            .join(self.name().to_lowercase().replace([' ', ':'], "-"));
        fs::create_dir_all(&folder)?;
        let mut shared = None;
        let mut scores = Vec::new();
        for &(row, check) in series {
            let transcript =
                Transcript::create(folder.join(check.full_name().replace('/', "-") + ".txt"))?;
            let start = Instant::now();
            let mut figures = Vec::new();
            let outcome = outcome(
                check,
                self.verdict(check, run, &transcript, &mut shared, &mut figures),
            );
            let transcript = transcript.path().to_owned();
            let score = Score {
                outcome,
                took: start.elapsed(),
                figures,
                transcript,
                origin: origin.clone(),
            };
            say(&progress(&self.name(), check, &score))?;
            scores.push((row, score));
        }
        Ok(scores)
    }

    fn verdict(
        &self,
        check: &Check,
        run: &Run<'_>,
        transcript: &Transcript,
        shared: &mut Option<Shared>,
        figures: &mut Vec<String>,
    ) -> Verdict {
        let software = match self {
            Self::Address(_) => None,
            Self::Software(software) => Some(software),
        };
        let bootstrap = match check.needs {
            Needs::Broker => {
                if shared.is_none() {
                    *shared = Some(self.start(run.peers)?);
                }
                shared.as_ref().map_or("", |shared| &shared.address)
            }
            Needs::Program | Needs::Machine if software.is_none() => {
                return Err(Fault::Skipped(skips::NEEDS_OWN_NODES.to_owned()));
            }
            Needs::Program | Needs::Machine => "",
        };
        let stage = Stage::new(
            check,
            bootstrap,
            software,
            run.peers,
            run.is_full,
            transcript,
        )?;
        let verdict = (check.run)(&stage);
        let (verdict, reported) = stage.finish(verdict);
        *figures = reported;
        verdict
    }

    fn start(&self, peers: &Peers) -> Verdict<Shared> {
        match self {
            Self::Address(address) => Ok(Shared {
                address: address.clone(),
                _node: None,
            }),
            Self::Software(software) => {
                let root = tempfile::tempdir()?;
                let member = software.member(peers, Roles::Combined)?;
                let mut node = nodes::alone(root.path(), member, &[])?;
                node.start()?;
                Ok(Shared {
                    address: node.address().to_string(),
                    _node: Some((node, root)),
                })
            }
        }
    }
}

fn outcome(check: &Check, verdict: Verdict) -> Outcome {
    match verdict {
        Ok(()) => Outcome::Pass,
        Err(Fault::Failed { expected, came }) => Outcome::Fail { expected, came },
        Err(Fault::Skipped(reason)) if skips::is_allowed(&check.full_name(), &reason) => {
            Outcome::Skip(reason)
        }
        Err(Fault::Skipped(reason)) => Outcome::Fail {
            expected: "the check to run".to_owned(),
            came: reason,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_client_fails_its_check() {
        let check = Check::new("kcat", "metadata", Needs::Broker, |_| Ok(()));
        let skipped = Err(Fault::Skipped("kcat is not installed".to_owned()));
        assert_eq!(outcome(&check, skipped).word(), "fail");
    }
}
