//! A broker under test, and a run of all checks against it.

use std::fs;
use std::io;
use std::panic::resume_unwind;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use tempfile::TempDir;

use crate::check::{Check, Fault, Needs, Verdict};
use crate::nodes::{Node, NodeFolder, Software};
use crate::peers::Peers;
use crate::schedule::{Schedule, Series};
use crate::scorecard::{Outcome, Score, progress};
use crate::stage::Stage;
use crate::transcript::Transcript;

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
    /// How many checks run at a time.
    pub(crate) jobs: usize,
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

    /// Runs the checks, `say`ing how each went. Returns the scores in the order of the checks.
    pub(crate) fn run(&self, checks: &[&Check], run: &Run<'_>, say: Say) -> io::Result<Vec<Score>> {
        let Schedule { together, alone } = Schedule::new(checks, run.jobs);
        let next = AtomicUsize::new(0);
        let work = || -> io::Result<Vec<(usize, Score)>> {
            let mut scores = Vec::new();
            while let Some(series) = together.get(next.fetch_add(1, Ordering::Relaxed)) {
                scores.extend(self.run_series(series, run, say)?);
            }
            Ok(scores)
        };
        let done: io::Result<Vec<_>> = thread::scope(|scope| {
            let workers: Vec<_> = (0..run.jobs).map(|_| scope.spawn(work)).collect();
            workers.into_iter().map(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic))).collect()
        });
        let mut scores = done?.concat();
        scores.extend(self.run_series(&alone, run, say)?);
        scores.sort_by_key(|(row, _)| *row);
        Ok(scores.into_iter().map(|(_, score)| score).collect())
    }

    fn run_series(&self, series: &Series<'_>, run: &Run<'_>, say: Say) -> io::Result<Vec<(usize, Score)>> {
        let folder = run.transcripts.join(self.name().to_lowercase().replace([' ', ':'], "-"));
        fs::create_dir_all(&folder)?;
        let mut shared = None;
        let mut scores = Vec::new();
        for &(row, check) in series {
            let transcript = Transcript::create(folder.join(check.full_name().replace('/', "-") + ".txt"))?;
            let start = Instant::now();
            let mut figures = Vec::new();
            let outcome = outcome(self.verdict(check, run, &transcript, &mut shared, &mut figures));
            let transcript = transcript.path().to_owned();
            let score = Score { outcome, took: start.elapsed(), figures, transcript };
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
                return Err(Fault::Skipped("it starts and kills nodes of its own".to_owned()));
            }
            Needs::Program | Needs::Machine => "",
        };
        let stage = Stage::new(check, bootstrap, software, run.peers, run.is_full, transcript)?;
        let verdict = (check.run)(&stage);
        *figures = stage.into_figures();
        verdict
    }

    fn start(&self, peers: &Peers) -> Verdict<Shared> {
        match self {
            Self::Address(address) => Ok(Shared { address: address.clone(), _node: None }),
            Self::Software(software) => {
                let root = tempfile::tempdir()?;
                let folder = NodeFolder::create(root.path().join("node"), &[])?;
                let node = software.start(&folder, peers)?;
                Ok(Shared { address: folder.address().to_owned(), _node: Some((node, root)) })
            }
        }
    }
}

fn outcome(verdict: Verdict) -> Outcome {
    match verdict {
        Ok(()) => Outcome::Pass,
        Err(Fault::Failed { expected, came }) => Outcome::Fail { expected, came },
        Err(Fault::Skipped(reason)) => Outcome::Skip(reason),
    }
}
