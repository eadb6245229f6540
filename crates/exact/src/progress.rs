//! The progress of each partition, and its record on the target.
//!
//! A *copy* is the partition in the target cluster that mirrors one of the source cluster. The record is the
//! committed offsets of a group of the mirror's own. Each offset is a copy's end, with the metadata `TIME
//! SOURCE_END PROBLEM`. The time is that of the source's last answer.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use klamm_client::unstable::Backoff;
use klamm_client::{GroupOffset, TopicPartition};
use klamm_metadata::mirror_progress::{GROUP_PREFIX, RecordedProgress, SILENCE_MS_MAX};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::cluster::site::PartitionView;
use super::error::Error;
use super::limits::{
    OFFSETS_RECHECK, PROBLEM_CHARS_MAX, PROGRESS_INTERVAL, QUIET_FAILURES, RETRY_PAUSE_MAX,
    RETRY_PAUSE_MIN,
};
use super::settings::FOLLOW_TRUNCATION;
use super::{Mirror, MirrorRole};

/// A partition in both clusters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) source: PartitionView,
    pub(super) copy: PartitionView,
}

impl Route {
    pub(super) fn name(&self) -> &TopicPartition {
        &self.copy.name
    }
}

/// The contents of an append.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct AppendStats {
    pub(super) records: u64,
    pub(super) bytes: u64,
    pub(super) max_timestamp: Option<i64>,
}

/// The last time at which the source's leader told the ends of some partitions. Those of a fetch session share one,
/// since its answers leave out the partitions that have not changed.
#[derive(Debug, Clone, Default)]
pub(super) struct Sighting(Arc<AtomicI64>);

impl Sighting {
    pub(super) fn at(ms: i64) -> Self {
        Self(Arc::new(AtomicI64::new(ms)))
    }

    pub(super) fn renew(&self, now_ms: i64) {
        self.0.store(now_ms, Ordering::Relaxed);
    }

    fn ms(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Keeps the present time, whatever the other partitions hear.
    fn detach(&mut self) {
        *self = Self::at(self.ms());
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct PartitionProgress {
    /// The committed end of the copy; `None` unless it was found to agree with the source.
    pub(super) end_offset: Option<i64>,
    pub(super) source_end_offset: Option<i64>,
    pub(super) is_diverged: bool,
    pub(super) problem: Option<String>,
    seen: Sighting,
    /// Whether the source's log cannot have been truncated since it was compared.
    is_verified: bool,
    failures: u32,
    /// Set while the partition is out of its lane's session after a failure.
    retry_at: Option<Instant>,
}

pub(super) struct Progress {
    flow: String,
    partitions: Mutex<BTreeMap<TopicPartition, (Route, PartitionProgress)>>,
    /// Failures of topics and of whole tasks, by their subject, and how often in a row.
    problems: Mutex<BTreeMap<String, (String, u32)>>,
}

impl Progress {
    pub(super) fn new(flow: String) -> Self {
        Self {
            flow,
            partitions: Mutex::default(),
            problems: Mutex::default(),
        }
    }

    /// Replaces the routes. A partition with a new route is compared again.
    pub(super) fn assign(&self, routes: &[Route]) {
        let mut partitions = self.partitions.lock();
        let mut old = std::mem::take(&mut *partitions);
        for route in routes {
            let standing = match old.remove(route.name()) {
                Some((known, standing)) if known == *route => standing,
                Some((
                    known,
                    PartitionProgress {
                        end_offset,
                        source_end_offset,
                        seen,
                        ..
                    },
                )) => {
                    // The known ends survive a change of leaders. They do not hold for a new topic, or after a
                    // change of the copy's role, which raises its mirror epoch and may come with a truncation.
                    let log = |route: &Route| (route.copy.topic_id, route.copy.mirror_epoch);
                    let kept = PartitionProgress {
                        end_offset,
                        source_end_offset,
                        seen,
                        ..PartitionProgress::default()
                    };
                    if log(&known) == log(route) {
                        kept
                    } else {
                        PartitionProgress::default()
                    }
                }
                None => PartitionProgress::default(),
            };
            partitions.insert(route.name().clone(), (route.clone(), standing));
        }
    }

    pub(super) fn all(&self) -> Vec<(Route, PartitionProgress)> {
        self.partitions.lock().values().cloned().collect()
    }

    pub(super) fn of(&self, name: &TopicPartition) -> Option<(Route, PartitionProgress)> {
        self.partitions.lock().get(name).cloned()
    }

    /// Returns the partitions that may be tried now, and when the next one may.
    pub(super) fn due<'r>(&self, routes: &'r [Route]) -> (Vec<&'r Route>, Option<Instant>) {
        let is_due = |standing: &mut PartitionProgress| {
            !standing.is_diverged && standing.retry_at.is_none_or(|at| at <= Instant::now())
        };
        (
            routes
                .iter()
                .filter(|route| self.with(route, is_due) == Some(true))
                .collect(),
            self.next_retry(routes),
        )
    }

    pub(super) fn next_retry(&self, routes: &[Route]) -> Option<Instant> {
        routes
            .iter()
            .filter_map(|route| self.with(route, |standing| standing.retry_at)?)
            .min()
    }

    pub(super) fn is_verified(&self, route: &Route, end_offset: i64) -> bool {
        self.with(route, |standing| {
            standing.is_verified && standing.end_offset == Some(end_offset)
        }) == Some(true)
    }

    pub(super) fn aligned(&self, route: &Route, end_offset: i64) {
        self.with(route, |standing| {
            standing.end_offset = Some(end_offset);
            standing.is_verified = true;
            standing.retry_at = None;
        });
    }

    pub(super) fn saw_source_end(&self, route: &Route, end_offset: i64, now_ms: i64) {
        self.with(route, |standing| {
            standing.source_end_offset = Some(end_offset);
            standing.seen.renew(now_ms);
        });
    }

    pub(super) fn begin_session(&self, route: &Route, seen: &Sighting) {
        self.with(route, |standing| standing.seen = seen.clone());
    }

    /// A follower may be behind, so its end only raises the one that is known.
    pub(super) fn saw_followers_end(&self, route: &Route, end_offset: i64) {
        self.with(route, |standing| {
            standing.source_end_offset = standing.source_end_offset.max(Some(end_offset))
        });
    }

    /// Whether one of these copies ends before its source.
    pub(super) fn is_behind<'r>(&self, mut routes: impl Iterator<Item = &'r Route>) -> bool {
        routes.any(|route| {
            self.with(route, |standing| {
                standing.end_offset < standing.source_end_offset
            }) == Some(true)
        })
    }

    pub(super) fn appended(&self, route: &Route, end_offset: i64) {
        self.with(route, |standing| {
            standing.end_offset = Some(end_offset);
            standing.failures = 0;
            standing.problem = None;
        });
    }

    /// Notes a fetch that had nothing to append.
    pub(super) fn succeeded(&self, route: &Route) {
        self.with(route, |standing| {
            if standing.end_offset >= standing.source_end_offset {
                standing.failures = 0;
                standing.problem = None;
            }
        });
    }

    /// Pauses a partition. Returns false for one that is stopped anyway.
    pub(super) fn failed(&self, route: &Route, error: &Error) -> bool {
        let pause = |standing: &mut PartitionProgress| {
            if standing.is_diverged {
                return false;
            }

            standing.is_verified = false;
            standing.seen.detach();
            let backoff = Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
            standing.retry_at = Some(Instant::now() + backoff.pause_after(standing.failures));

            standing.failures = standing.failures.saturating_add(1);
            if standing.failures > QUIET_FAILURES {
                let earlier = standing.problem.replace(error.to_string());
                if earlier.is_none() {
                    tracing::warn!(
                        "{}: {} is not being copied: {error}",
                        self.flow,
                        route.name()
                    );
                }
            }
            true
        };
        self.with(route, pause) == Some(true)
    }

    /// Stops a partition until its route changes.
    pub(super) fn diverged(&self, route: &Route, source_end: i64, copy_end: i64) {
        let problem = format!(
            "diverged: the source has lost records that the copy has (the source ends at {source_end}, the copy at \
             {copy_end}); promote the copy, or set {FOLLOW_TRUNCATION}=true to save the diverged records in a separate \
             topic and follow the source"
        );
        tracing::warn!("{}: {} has {problem}", self.flow, route.name());

        self.with(route, |standing| {
            standing.seen.detach();
            standing.is_diverged = true;
            standing.end_offset = None;
            standing.retry_at = None;
            standing.problem = Some(problem);
        });
    }

    /// Notes the outcome of work on a subject. A failure is logged when it repeats, and then ever more
    /// rarely, since its cause may change.
    pub(super) fn note(&self, subject: &str, outcome: Result<(), Error>) {
        let mut problems = self.problems.lock();
        let Err(error) = outcome else {
            if problems.remove(subject).is_some_and(|(_, count)| count > 1) {
                tracing::info!("{}: {subject}: working again", self.flow);
            }
            return;
        };

        let (text, count) = problems.entry(subject.to_owned()).or_default();
        *text = error.to_string();
        *count = count.saturating_add(1);
        if *count > 1 && count.is_power_of_two() {
            tracing::warn!("{}: {subject}: {error}", self.flow);
        }
    }

    pub(super) fn problem(&self, subject: &str) -> Option<String> {
        self.problems
            .lock()
            .get(subject)
            .map(|(text, _)| text.clone())
    }

    /// `None` for the route of a lane that is about to end.
    fn with<T>(&self, route: &Route, act: impl FnOnce(&mut PartitionProgress) -> T) -> Option<T> {
        let mut partitions = self.partitions.lock();
        partitions
            .get_mut(route.name())
            .filter(|(known, _)| known == route)
            .map(|(_, standing)| act(standing))
    }
}

/// Returns the time that holds for all partitions without a problem. If there are none, it is the latest of the others.
fn shared_time(all: &[(Route, PartitionProgress)]) -> Option<i64> {
    let known = || {
        all.iter()
            .map(|(_, standing)| standing)
            .filter(|standing| standing.source_end_offset.is_some())
    };
    let oldest_ms = known()
        .filter(|standing| standing.problem.is_none())
        .map(|standing| standing.seen.ms())
        .min();
    oldest_ms.or_else(|| known().map(|standing| standing.seen.ms()).max())
}

impl Mirror {
    pub(super) async fn record_progress(&self) -> Infallible {
        let mut recorded_ms = 0;
        loop {
            let mut recorded = BTreeMap::new();
            let began = Instant::now();
            while began.elapsed() < OFFSETS_RECHECK {
                sleep(PROGRESS_INTERVAL).await;
                self.progress.note(
                    "recording the progress",
                    self.record_changes(&mut recorded, &mut recorded_ms).await,
                );
            }
        }
    }

    /// Records the partitions that have changed, and always the first one without a problem, whose time shows that
    /// the mirror runs. That time holds for all partitions without a problem. Each of the others has its own.
    /// `recorded` has each partition's last entry: the copy's end, its own time, and the rest of the metadata.
    /// `recorded_ms` is the last shared time.
    async fn record_changes(
        &self,
        recorded: &mut BTreeMap<TopicPartition, (i64, Option<i64>, String)>,
        recorded_ms: &mut i64,
    ) -> Result<(), Error> {
        let all = self.progress.all();
        // There is nothing to record of a partition before the source has told its end.
        let Some(seen_ms) = shared_time(&all) else {
            return Ok(());
        };

        let mut commits = Vec::new();
        let mut changes = Vec::new();
        let mut has_time = false;
        for (route, standing) in all {
            let Some(source_end) = standing.source_end_offset else {
                continue;
            };
            let own_ms = standing.problem.is_some().then(|| standing.seen.ms());
            let problem: String = standing
                .problem
                .unwrap_or_default()
                .chars()
                .take(PROBLEM_CHARS_MAX)
                .collect();
            // The entry lacks the shared time, which would make every partition differ each time. A copy that is
            // not known to agree with its source is recorded with the end 0.
            let entry = (
                standing.end_offset.unwrap_or(0),
                own_ms,
                format!("{source_end} {problem}"),
            );

            if own_ms.is_none() && !has_time || recorded.get(route.name()) != Some(&entry) {
                has_time |= own_ms.is_none();
                let (end_offset, _, text) = &entry;
                let offset = GroupOffset {
                    metadata: format!("{} {text}", own_ms.unwrap_or(seen_ms)),
                    ..GroupOffset::new(*end_offset)
                };
                changes.push((route.name().clone(), entry));
                commits.push((route.copy, offset));
            }
        }

        if !commits.is_empty() {
            // After a long pause, compacted copies may have missed tombstones. `recorded_ms` begins at 0, so this
            // is also checked after each start.
            if seen_ms - *recorded_ms > SILENCE_MS_MAX {
                self.warn_of_outage(seen_ms).await?;
            }
            *recorded_ms = seen_ms;
            let group = self.progress_group();
            self.target
                .commit(self.target.coordinator(&group).await?, &group, &commits)
                .await?;
            recorded.extend(changes);
        }
        Ok(())
    }

    /// Reads the time of the last record before it is overwritten.
    async fn warn_of_outage(&self, seen_ms: i64) -> Result<(), Error> {
        let Some(last_ms) = self
            .recorded_progress()
            .await?
            .values()
            .map(|recorded| recorded.seen_ms)
            .max()
        else {
            return Ok(());
        };

        let target = self.target.survey(&self.flow, None).await?;
        let copies = self.in_role(&target, MirrorRole::Copy);
        for warning in
            copies.filter_map(|copy| copy.outage_warning(seen_ms.saturating_sub(last_ms)))
        {
            tracing::warn!("{}: {warning}", self.flow);
        }
        Ok(())
    }

    pub(super) async fn recorded_progress(
        &self,
    ) -> Result<BTreeMap<TopicPartition, RecordedProgress>, Error> {
        let group = self.progress_group();
        let offsets = self
            .target
            .offsets_of(self.target.coordinator(&group).await?, &group)
            .await?;
        Ok(offsets
            .into_iter()
            .filter_map(|(name, offset)| Some((name, RecordedProgress::parse(&offset.metadata)?)))
            .collect())
    }

    fn progress_group(&self) -> String {
        format!("{GROUP_PREFIX}{}", self.source.alias)
    }
}
