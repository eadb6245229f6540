//! Writes a backup, in rounds.
//!
//! A round surveys the cluster, and copies each partition up to the end that it had then. It works in slices, each
//! of which ends with a manifest, so a killed backup repeats at most one slice. The last manifest of a round is a
//! restore point.
//!
//! The ledger has the chain of manifests, and the draft is the next one. A gap stands for records that no point has,
//! and is open until a person accepts it. `Trust` says how a round treats the records that are copied already: it
//! copies them again (`None`), compares their last batch with the cluster (`Stored`), or has done so (`Known`).

mod cursor;
mod cut;
mod draft;
mod lane;
mod ledger;
mod policy;
mod report;
mod retention;
mod survey;

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::try_join_all;
use klamm_backlog::time::now_ms;
use klamm_client::Admin;
use klamm_exact::Bandwidth;
use serde::Serialize;
use tokio::time::{Instant, sleep, sleep_until};

use self::cursor::Ids;
use self::draft::Trust;
use self::lane::{Buffers, Slice, Task};
use self::ledger::Ledger;
pub use self::policy::Retention;
use crate::format::{Manifest, Pack, Policy};
use crate::life::Life;
use crate::limits::{
    FAILED_ROUND_PAUSE_MAX, INTERVAL_MS_DEFAULT, LEADER_PATIENCE, OBJECT_CHECK_INTERVAL, SLICE_MAX,
    SLICE_MIN, SWEEP_INTERVAL_MS_MAX,
};
use crate::points::Point;
use crate::store::Store;
use crate::{Error, Selection, Work, cluster, gaps};

/// The options of a backup. The location stores the first four, and a run without one follows the stored value.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct BackupOptions {
    /// The topics whose records are copied.
    pub selection: Option<Selection>,
    /// How long restore points are kept.
    pub retention: Option<Retention>,
    /// The time between restore points. For a single run it is the time until the next is expected.
    pub interval_ms: Option<i64>,
    /// Whether a point counts as whole although a transaction may be half there. Commits are then never held.
    pub allows_torn_transactions: Option<bool>,
    /// The bytes per second to fetch at most.
    pub throttle: Option<u64>,
    /// Whether the first round copies everything again, instead of building on the objects that exist.
    pub is_anew: bool,
    /// Whether the backup reports its state in the cluster's topic [`klamm_operations::backups::TOPIC`].
    pub reports: bool,
}

/// The result of a round.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Round {
    /// Its restore point.
    pub point: Point,
    /// The bytes of the batches that it has copied.
    pub copied_bytes: u64,
    /// Sentences that name the parts that the cluster does not show.
    pub unread: Vec<String>,
    /// The parts that the point lacks, and the earlier gaps that nobody has accepted. The backup is failing unless
    /// this is empty.
    pub problems: Vec<String>,
}

/// The writer of one cluster's backup in one location.
pub struct Backup {
    admin: Admin,
    options: BackupOptions,
    ledger: Ledger,
    trust: Trust,
    /// The location's policy before this run, and that of this run with its selection.
    stored: Policy,
    policy: Policy,
    selection: Selection,
    is_continuous: bool,
    bandwidth: Bandwidth,
    /// When it last found all objects that it needs.
    objects_found_at: Option<Instant>,
    /// The last failure of a report, which is logged only once.
    report_failure: Option<String>,
}

impl Backup {
    /// Contacts the cluster and the location, and marks an empty location as this cluster's.
    ///
    /// # Errors
    /// The location holds another cluster's backup, its newest manifest is damaged, or it has lost
    /// the backup that it held. It also fails if the cluster or the location cannot be reached.
    pub fn open(admin: Admin, store: Store, options: BackupOptions) -> Work<'static, Self> {
        Box::pin(async move {
            let cluster_id = admin
                .describe_cluster(/* include_fenced */ false)
                .await?
                .cluster_id;
            if options.reports && !options.is_anew {
                // This fails if the location is empty although the cluster has a report of a restore point in it.
                report::check_history(&admin, &store).await?;
            }

            let ledger = Ledger::open(store, &cluster_id, options.is_anew).await?;
            let trust = if options.is_anew {
                Trust::None
            } else {
                Trust::Stored
            };
            let stored = ledger.policy().await?;
            let policy = stored.clone().with(&options);

            Ok(Self {
                selection: policy.selection()?,
                // A rate of 0 means no limit.
                bandwidth: Bandwidth::new(options.throttle.unwrap_or(0)),
                admin,
                options,
                ledger,
                trust,
                stored,
                policy,
                is_continuous: false,
                objects_found_at: None,
                report_failure: None,
            })
        })
    }

    /// Returns a sentence for each loss that options narrower than the location's policy would
    /// cause, and for the exclusions that the options lift.
    pub fn consequences(&self) -> Result<Vec<String>, Error> {
        policy::consequences(&self.ledger.last, &self.stored, &self.policy)
    }

    /// Makes one restore point. `progress` gets the bytes copied so far. Dropping the future is safe.
    pub fn once<'a>(&'a mut self, progress: &'a dyn Fn(u64)) -> Work<'a, Round> {
        Box::pin(async move {
            if self.ledger.last.number == 0 {
                // The first round may be long, and the topic of the reports is a sign of the cluster's life.
                self.report(None).await;
            }

            let outcome = self.round(progress).await;
            if outcome.is_err() {
                self.ledger.rename();
            }

            // The report of a writer that was fenced would hide that of the writer that now has the
            // location.
            if !matches!(outcome, Err(Error::Refused(_))) {
                self.report(outcome.as_ref().err()).await;
            }
            outcome
        })
    }

    /// Begins a round in every interval. Failures of the store and outages of the cluster are
    /// logged and retried.
    /// A failure of the cluster that no retry fixes, such as a refused login, ends it.
    pub fn run<'a>(&'a mut self, done: &'a mut dyn FnMut(&Round)) -> Work<'a, Infallible> {
        Box::pin(async move {
            let interval_ms = *self.policy.interval_ms.get_or_insert(INTERVAL_MS_DEFAULT);
            let interval = Duration::from_millis(interval_ms.max(1).unsigned_abs());
            self.is_continuous = true;

            loop {
                let began = Instant::now();
                match self.once(&|_| {}).await {
                    Ok(round) => {
                        done(&round);
                        sleep_until(began + interval).await;
                    }
                    Err(error) if error.is_transient() => {
                        tracing::warn!(
                            "the backup could not create a restore point, and will retry: {error}"
                        );
                        sleep(interval.min(FAILED_ROUND_PAUSE_MAX)).await;
                    }
                    Err(error) => return Err(error),
                }
            }
        })
    }

    async fn round(&mut self, progress: &dyn Fn(u64)) -> Result<Round, Error> {
        // The round stops if another backup writes to the location, the cluster is another, or the clock is wrong.
        self.ledger.check_alone().await?;
        let mut draft = self.ledger.draft();
        let life = Life::of_cluster(&self.admin).await?;
        self.check_cluster_id(&life.cluster_id)?;
        draft.check_clock(now_ms(), life.controller_ms)?;

        // The gaps of an unfinished round belong to the point that this round makes, even if they are accepted.
        let open = gaps::open(&self.ledger.store, &draft).await?;
        let last_point = draft.earlier_point.map_or(0, |(number, _)| number);
        draft
            .gaps
            .retain(|gap| gap.number > last_point || open.contains(gap));

        // This is the selection of the round before. A topic outside it has no history that the backup has missed.
        let watched = draft
            .policy
            .replace(self.policy.clone())
            .map(|policy| policy.selection())
            .transpose()?;
        let survey = survey::take(&self.admin, &self.selection, &mut draft).await?;
        // Another cluster may have taken the address during the survey.
        self.check_cluster().await?;

        let ids = Ids::new(draft.last_log_id);
        let before_ms = draft.taken_ms;
        let surveyed_ms = survey.taken_ms;
        // The draft notes a gap if the cluster has lost its disks. It then takes over the surveyed topics, which
        // gives a task for each partition.
        draft.check_life(&life, surveyed_ms);
        let mut tasks = draft.adopt(survey, &ids, self.trust, watched.as_ref());

        // Retention waits while objects are missing. The draft only lists the objects that it no longer needs, and
        // `expire` deletes them once no kept manifest names them.
        let is_intact = self.check_objects(&mut draft).await?;
        let due_horizon_ms = self.due_horizon(&mut draft, before_ms, surveyed_ms);
        let horizon_ms = if is_intact { due_horizon_ms } else { None };
        if horizon_ms.is_some() || self.trust == Trust::None {
            self.ledger
                .drop_unneeded(&mut draft, /* is_anew */ self.trust == Trust::None)
                .await?;
        }
        if let Some(horizon_ms) = horizon_ms {
            draft.swept_ms = draft.taken_ms;
            draft.notices.retain(|notice| notice.at_ms >= horizon_ms);
            draft.gone.retain(|gone| gone.at_ms >= horizon_ms);
        }

        let buffers = Buffers::new();
        let mut length = SLICE_MIN;
        let mut copied_bytes = 0;
        loop {
            let began = Instant::now();
            let packs = self
                .copy_slice(&mut tasks, &ids, &buffers, began + length)
                .await?;
            copied_bytes += packs.iter().map(Pack::bytes).sum::<u64>();

            let refreshed = self.refresh(&mut tasks, &mut draft, &ids).await;
            // The draft takes over how far each task has come.
            draft.record(&mut tasks, &ids);
            draft.is_point = refreshed.is_ok() && !tasks.iter().any(|task| task.cursor.has_work());
            if draft.is_point || !packs.is_empty() {
                self.ledger.commit(draft, packs).await?;
                draft = self.ledger.draft();
                self.trust = Trust::Stored;
            } else {
                // Nothing was copied. The pause grows with the age of this instant, and so with the slices.
                cluster::pause_after(began - length).await;
            }

            // The failure is returned only after the commit, so that the slice's batches are kept.
            refreshed?;
            if self.ledger.last.is_point && !tasks.iter().any(|task| task.cursor.has_work()) {
                break;
            }

            progress(copied_bytes);
            // The cluster learns of the progress that this run has saved. `None` says that nothing has failed.
            if self.ledger.last.writer == draft.writer && !self.ledger.last.is_point {
                self.report(None).await;
            }
            length = (length * 2).min(SLICE_MAX);
        }

        if self.ledger.last.lacks().is_empty() {
            self.trust = Trust::Known;
        }
        if let Some(horizon_ms) = horizon_ms {
            self.ledger.expire(horizon_ms).await?;
        }

        let last = &self.ledger.last;
        let problems = report::problems(&self.ledger.store, last);
        Ok(Round {
            point: Point::of(last),
            copied_bytes,
            unread: last.unread.clone(),
            problems,
        })
    }

    /// Returns whether the objects that the draft builds on exist, and names the others in its problems.
    async fn check_objects(&mut self, draft: &mut Manifest) -> Result<bool, Error> {
        let is_recent = self
            .objects_found_at
            .is_some_and(|at| at.elapsed() < OBJECT_CHECK_INTERVAL);
        if is_recent || self.trust == Trust::None {
            return Ok(true);
        }

        let lost = self.ledger.lost_objects(draft).await?;
        self.objects_found_at = lost.is_empty().then(Instant::now);
        draft.problems.extend(lost);
        Ok(self.objects_found_at.is_some())
    }

    async fn check_cluster(&self) -> Result<(), Error> {
        self.check_cluster_id(
            &self
                .admin
                .describe_cluster(/* include_fenced */ false)
                .await?
                .cluster_id,
        )
    }

    fn check_cluster_id(&self, now: &str) -> Result<(), Error> {
        let known = &self.ledger.last.cluster_id;
        if now == known {
            return Ok(());
        }
        let location = &self.ledger.store.location;
        Err(Error::Refused(format!(
            "{location} holds the backup of cluster {known}, but the brokers now belong to cluster {now}"
        )))
    }

    /// Returns the oldest time that has to stay restorable, if retention is to run in this round.
    fn due_horizon(&self, draft: &mut Manifest, before_ms: i64, now_ms: i64) -> Option<i64> {
        let retention_ms = self.policy.retention_ms?;
        let horizon_ms = draft.horizon_ms(retention_ms, before_ms, now_ms);
        let is_due = draft.taken_ms - draft.swept_ms >= SWEEP_INTERVAL_MS_MAX.min(retention_ms / 8);
        // After a total loss, the earlier points are the only copy of the topics.
        let is_only_copy = draft.gaps.iter().any(|gap| gap.is_total);
        ((is_due || !self.is_continuous) && !is_only_copy).then_some(horizon_ms)
    }

    /// Copies from all brokers at the same time until `ends`, and returns the objects that were written. A lane has
    /// the partitions that are read from one broker: their replica in the backup's rack, or else their leader.
    async fn copy_slice(
        &self,
        tasks: &mut [Task],
        ids: &Ids,
        buffers: &Buffers,
        ends: Instant,
    ) -> Result<Vec<Pack>, Error> {
        let mut lanes: BTreeMap<_, VecDeque<&mut Task>> = BTreeMap::new();
        for task in tasks.iter_mut().filter(|task| task.cursor.has_work()) {
            match task.source(&self.admin) {
                Some(source) => lanes.entry(source).or_default().push_back(task),
                None => task.fail("it has no leader".to_owned()),
            }
        }

        let admin = &self.admin;
        let store = &self.ledger.store;
        let next_key = &|suffix: &str| self.ledger.next_key(suffix);
        let slice = Slice {
            admin,
            store,
            ids,
            buffers,
            bandwidth: &self.bandwidth,
            next_key,
            ends,
            extents: Cell::new(0),
        };

        let packs = try_join_all(
            lanes
                .into_iter()
                .map(|(source, tasks)| slice.copy(source, tasks)),
        )
        .await?;
        Ok(packs.concat())
    }

    /// Looks up the leaders and the offsets of the partitions that have failed. It fails if the cluster is gone,
    /// so that its end leaves no restore point that lacks everything.
    async fn refresh(
        &self,
        tasks: &mut Vec<Task>,
        draft: &mut Manifest,
        ids: &Ids,
    ) -> Result<(), Error> {
        if !tasks.iter().any(|task| task.has_failed) {
            return Ok(());
        }
        let topics =
            cluster::retry(LEADER_PATIENCE, async || cluster::topics(&self.admin).await).await?;
        self.check_cluster().await?;

        let mut leaders = BTreeMap::new();
        for name in tasks
            .iter()
            .filter(|task| task.has_failed)
            .map(|task| &task.cursor.led.name.topic)
        {
            let known = draft.topics.get(&**name).map(|topic| &topic.id);
            match topics
                .get(name)
                .filter(|now| Some(&now.id.to_string()) == known)
            {
                Some(now) => {
                    leaders
                        .entry(name.clone())
                        .or_insert_with(|| cluster::partitions_of(now));
                }
                // The topic was deleted. A new one of its name is left to the next round.
                None if known.is_some() => draft.remove_topic(name, /* is_made_again */ false),
                // An earlier partition of the topic has removed it already.
                None => {}
            }
        }

        tasks.retain(|task| draft.topics.contains_key(&*task.cursor.led.name.topic));
        let mut failed: Vec<_> = tasks.iter_mut().filter(|task| task.has_failed).collect();
        for task in &mut failed {
            let name = &task.cursor.led.name;
            if let Some(led) = leaders
                .get(&name.topic)
                .and_then(|all| all.get(name.partition as usize))
            {
                task.cursor.follow(led.clone());
            }
            task.has_failed = false;
        }

        let ranges = cluster::ranges(
            &self.admin,
            &failed
                .iter()
                .map(|task| &task.cursor.led)
                .collect::<Vec<_>>(),
        )
        .await;
        for (task, range) in failed.into_iter().zip(ranges) {
            // The cursor adapts to a truncation or a new log start. After an error it only tries its fetch again.
            if let Ok(range) = range {
                task.cursor.align(range, ids);
            }
        }
        Ok(())
    }
}
