//! The long step of a move: copying while the clients go on with the old cluster.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::sides::Quotas;
use super::{Error, Move, Notice, Outlook, check_movable};
use crate::Report;
use crate::failover::report::NOT_COPIED;

const LOOK: Duration = Duration::from_secs(1);
/// Between two looks once the copies have caught up.
const CALM_LOOK: Duration = Duration::from_secs(3);
const DEFINITIONS_INTERVAL: Duration = Duration::from_secs(30);
/// A copy under load never reaches the end, so one that is this close has caught up.
const CLOSE_MS: i64 = 2_000;
/// A start brings problems that pass, such as a copy without a leader.
const PROBLEM_PATIENCE: Duration = Duration::from_secs(10);
/// Copying that may give up does so when problems last this long.
const GIVING_UP: Duration = Duration::from_secs(60);

/// A move whose new cluster has the definitions, and is ready for the records.
pub struct CopyPhase<'m> {
    both: &'m Move,
    /// Whether an earlier run has made copies.
    continues: bool,
}

/// The progress of the copies.
#[derive(Debug)]
pub enum Progress<'a> {
    /// These problems have lasted for a while. They come again only when they change.
    Problems(&'a [String]),
    /// The result of one look.
    Lag {
        /// The topics that are copied.
        topics: usize,
        /// The offsets that their copies lack.
        offsets: i64,
    },
    /// The copies are close to their ends. Those of an earlier run are now checked for missed deletions.
    Close,
    /// The clients can be stopped for the switch. This comes once.
    CaughtUp,
}

/// Why copying has ended without a failure.
#[derive(Debug, PartialEq, Eq)]
pub enum End {
    /// A switch has finished the move.
    Finished,
    /// The caller's callback has stopped it.
    Left,
}

impl Move {
    /// Fails if copying must not begin.
    pub async fn check_copyable(&self, outlook: &Outlook) -> Result<(), Error> {
        check_movable(&outlook.report, &outlook.plan.obstacles)?;
        if self.is_finished().await? {
            return Err(Error::AlreadyFinished);
        }
        check_movable(&outlook.report, &self.refused_by_rules(&outlook.new).await?)?;
        self.refuse_outdated_copies().await
    }

    /// Gives the new cluster the definitions. The user has seen the plan of this outlook.
    pub async fn begin_copying(&self, outlook: &Outlook) -> Result<CopyPhase<'_>, Error> {
        let continues = !self.mirror.roles().await?.is_empty();

        // The ACLs guard the copies from their first record on.
        self.copy_definitions(Quotas::Later, &outlook.plan.changes)
            .await?;
        Ok(CopyPhase {
            both: self,
            continues,
        })
    }
}

impl CopyPhase<'_> {
    /// Copies records and definitions until the move is finished, or until `tell` breaks. It may be dropped at any
    /// time. With `gives_up`, problems that last for a minute are a failure.
    pub async fn run(
        &self,
        gives_up: bool,
        tell: &mut dyn FnMut(Progress<'_>) -> ControlFlow<()>,
    ) -> Result<End, Error> {
        tokio::select! {
            biased;
            end = self.watch(gives_up, tell) => end,
            never = self.both.mirror.run() => match never {},
            never = self.follow_definitions() => match never {},
        }
    }

    /// Looks at the mirror's report periodically and tells the progress, until `run` has to end.
    async fn watch(
        &self,
        gives_up: bool,
        tell: &mut dyn FnMut(Progress<'_>) -> ControlFlow<()>,
    ) -> Result<End, Error> {
        let mut trouble = Trouble::none(Instant::now());
        let mut has_caught_up = false;
        // An earlier run may have left copies that have missed deletions since. That shows once they have caught up.
        let mut may_be_stale = self.continues;

        loop {
            sleep(if has_caught_up { CALM_LOOK } else { LOOK }).await;
            // Another process may have switched to the new cluster. If that cluster cannot be read, the report
            // below fails too and names the problem.
            if self.both.is_finished().await.unwrap_or(false) {
                return Ok(End::Finished);
            }

            let report = self.both.mirror.report().await;
            let problems = match &report {
                Ok(report) => self.problems(report),
                Err(error) => vec![error.to_string()],
            };
            let now = Instant::now();
            let is_news = trouble.observe(&problems, now);
            if gives_up && now - trouble.well_at > GIVING_UP {
                return Err(Error::NotCatchingUp(problems));
            }
            if is_news && tell(Progress::Problems(&problems)).is_break() {
                return Ok(End::Left);
            }

            // A failed report is already among the problems.
            let Ok(report) = report else { continue };
            if tell(lag(&report)).is_break() {
                return Ok(End::Left);
            }
            if has_caught_up || !problems.is_empty() || !is_close(&report) {
                continue;
            }

            if tell(Progress::Close).is_break() {
                return Ok(End::Left);
            }
            // The check runs only once. Renewed copies start empty, and have to catch up again.
            if std::mem::take(&mut may_be_stale) && self.renew_stale_copies().await? {
                continue;
            }
            has_caught_up = true;
            if tell(Progress::CaughtUp).is_break() {
                return Ok(End::Left);
            }
        }
    }

    /// Copies again the topics whose copies have missed deletions. Returns whether there were any.
    async fn renew_stale_copies(&self) -> Result<bool, Error> {
        let stale = self.both.mirror.stale_topics().await?;
        if stale.is_empty() {
            return Ok(false);
        }
        self.both.copy_again(&stale, PROBLEM_PATIENCE).await?;
        Ok(true)
    }

    async fn follow_definitions(&self) -> Infallible {
        loop {
            sleep(DEFINITIONS_INTERVAL).await;
            if let Err(error) = self.both.copy_definitions(Quotas::Later, &[]).await {
                (self.both.notify)(Notice::DefinitionsBehind(&error));
            }
        }
    }

    /// Returns each topic that the mirror is meant to copy and does not, and the mirror's own problems.
    fn problems(&self, report: &Report) -> Vec<String> {
        let wanted = &self.both.mirror.flow().topics;

        let mut problems = Vec::new();
        for skipped in &report.status.skipped {
            if skipped.kind == "topic" && wanted.allows(&skipped.name) {
                problems.push(format!("topic {}: {}", skipped.name, skipped.reason));
            }
        }
        problems.extend_from_slice(&report.status.problems);
        problems
    }
}

/// How long there have been problems, and which of them the caller knows.
struct Trouble {
    /// The last look without a problem.
    well_at: Instant,
    told: Vec<String>,
}

impl Trouble {
    fn none(now: Instant) -> Self {
        Self {
            well_at: now,
            told: Vec::new(),
        }
    }

    /// Takes the problems of one look. Returns whether the caller is to learn of them.
    fn observe(&mut self, problems: &[String], now: Instant) -> bool {
        if problems.is_empty() {
            *self = Self::none(now);
            return false;
        }

        let is_news = now - self.well_at > PROBLEM_PATIENCE && problems != self.told;
        if is_news {
            self.told = problems.to_vec();
        }
        is_news
    }
}

fn lag(report: &Report) -> Progress<'static> {
    let topics = &report.status.topics;
    Progress::Lag {
        topics: topics.len(),
        offsets: topics.iter().filter_map(|topic| topic.lag_records).sum(),
    }
}

fn is_close(report: &Report) -> bool {
    let status = &report.status;
    let has_records = status
        .topics
        .iter()
        .all(|topic| topic.lag_records == Some(0) || topic.lag_ms.is_some_and(|ms| ms < CLOSE_MS));
    let has_offsets = status.groups.iter().all(|group| group.state != NOT_COPIED);
    has_records && has_offsets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_told_once_and_only_if_it_lasts() {
        let start = Instant::now();
        let mut trouble = Trouble::none(start);
        let mut is_told = |second: u64, problems: &[&str]| {
            let problems: Vec<_> = problems.iter().map(ToString::to_string).collect();
            trouble.observe(&problems, start + Duration::from_secs(second))
        };

        assert!(!is_told(5, &["a"]));
        assert!(is_told(11, &["a"]));
        assert!(!is_told(12, &["a"]));
        assert!(is_told(13, &["a", "b"]));

        // After a look without problems, the same ones are new and get their patience again.
        assert!(!is_told(14, &[]));
        assert!(!is_told(15, &["a", "b"]));
        assert!(is_told(25, &["a", "b"]));
    }
}
