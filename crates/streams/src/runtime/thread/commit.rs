//! Commits, the housekeeping that must follow one, and rolling back to the last one.
//!
//! For a commit, a task goes from `Working` to `Settling`, in which it takes no input, flushes its caches and waits for
//! its async calls. It is `Settled` when its outputs reflect all processed records. A task is *needed* if it is about
//! to close, so that the commit cannot go on without it. `pulse` shows other threads what this one is doing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use klamm_client::unstable::TopicIds;
use klamm_client::{Consumer, GroupOffset, StreamsMember, TopicPartition, Uuid};
use tokio::time::{Instant, sleep, timeout};

use super::StreamThread;
use crate::error::TableError;
use crate::limits::{
    CALL_POLL_INTERVAL, COMMIT_INTERVALS_PER_STEP, DELETION_CHECK_INTERVAL, FAREWELL_PATIENCE,
    HOUSEKEEPING_INTERVAL, QUERY_COMMIT_INTERVAL, SETTLE_PATIENCE, STEP_TIME_MAX, UNSAVED_MS_MAX,
    UNSAVED_OFFSETS_MAX, WITHHELD_BYTES_MAX,
};
use crate::runtime::active::{ActiveTask, Phase};
use crate::runtime::lookup::{Role, unknown};
use crate::runtime::purge::{ProcessedOffset, purge};
use crate::runtime::{RestoreStage, State, StreamsError};
use crate::serde::outage;
use crate::task::state::{Compaction, StoreSlot};
use crate::task::{Activity, TaskId};

/// Returns an error once one of these partitions no longer exists. A commit that names it would be repeated until
/// `task.timeout.ms`.
async fn deletion(
    consumer: &Consumer,
    offsets: &BTreeMap<TopicPartition, GroupOffset>,
) -> StreamsError {
    loop {
        sleep(DELETION_CHECK_INTERVAL).await;
        let Ok(topics) = consumer
            .admin()
            .list_topics(/* include_internal */ false)
            .await
        else {
            continue;
        };

        let counts: BTreeMap<_, _> = topics
            .iter()
            .map(|topic| (&topic.name, topic.partitions.len()))
            .collect();
        let is_gone = |partition: &&TopicPartition| {
            counts
                .get(&partition.topic)
                .is_none_or(|count| partition.partition as usize >= *count)
        };
        if let Some(gone) = offsets.keys().find(is_gone) {
            return unknown(gone.to_string()).into();
        }
    }
}

impl StreamThread {
    /// Commits if anything calls for it, and then does the work that is safe only right after a commit.
    pub(super) async fn commit_if_due(&mut self) -> Result<(), StreamsError> {
        let config = self.application.config.clone();
        // Stores keep their changes in memory, and may save only committed ones. So a thread that is over
        // its share of that memory has to commit.
        let share = self.application.share(config.unsaved_bytes_max);
        let is_full = self.unsaved_bytes() > share;
        // These are interactive queries that want to see only committed changes.
        let is_awaited = !self.after_commit.get_mut().is_empty()
            && self.last.commit.elapsed() >= QUERY_COMMIT_INTERVAL;
        let is_due = self.last.commit.elapsed() >= self.commit_interval();
        if !(is_full || is_awaited || is_due || self.is_commit_asked_for()) {
            if !self.active.values().any(ActiveTask::needs_commit) {
                return Ok(());
            }
            // Without a transaction, the other tasks keep their caches, which save them outputs.
            if !config.is_exactly_once() {
                return self.commit(ActiveTask::needs_commit, |_| false).await;
            }
        }

        self.commit_all(|_| false).await?;
        if is_full {
            // Going down to half leaves room, so that the next records do not force another commit.
            self.save_largest_stores(share / 2)?;
        }
        // A task restarts when its inputs have changed or its new table is filled. The restorer keeps its stores open
        // until it starts again. One that is still settling has uncommitted work, and has to wait.
        for (task, active) in self.active.extract_if(.., |_, active| {
            active.phase == Phase::Working && active.must_restart()
        }) {
            self.restorer.keep(
                task,
                self.application.call_out(|| active.close(&self.consumer)),
            );
        }

        // Housekeeping deletes unused task folders, so a short `state.cleanup.delay.ms` makes it more frequent.
        if self.last.housekeeping.elapsed() >= HOUSEKEEPING_INTERVAL.min(config.cleanup_delay) {
            self.keep_house()?;
        }
        if self.last.purge.elapsed() >= config.purge_interval {
            self.purge_repartition_topics();
        }
        Ok(())
    }

    /// No call runs while its task commits, so a burst of async calls gets longer steps.
    pub(super) fn commit_interval(&self) -> Duration {
        let usual = self.application.config.commit_every();
        let is_in_burst =
            |active: &ActiveTask| active.task.graph.has_paused.get() && active.task.has_calls();
        if !self.active.values().any(is_in_burst) {
            return usual;
        }
        let stretched = usual.saturating_mul(COMMIT_INTERVALS_PER_STEP);
        stretched.min(STEP_TIME_MAX).max(usual)
    }

    /// Returns whether the transaction is full, or a task that is not on its way to a commit asks for one.
    fn is_commit_asked_for(&self) -> bool {
        let working = || {
            self.active
                .values()
                .filter(|active| active.phase == Phase::Working)
        };
        let withheld = working().map(ActiveTask::withheld_bytes).sum();
        self.transaction_size.is_filled_by(withheld)
            || withheld >= WITHHELD_BYTES_MAX
            || working().any(|active| active.task.commit_requested() || active.must_restart())
    }

    /// Commits all tasks, except those that still wait for async calls and are not `needed`.
    async fn commit_all(&mut self, is_needed: impl Fn(TaskId) -> bool) -> Result<(), StreamsError> {
        self.commit(|_| true, is_needed).await?;
        self.last.commit = Instant::now();

        if self
            .active
            .values()
            .all(|active| active.phase == Phase::Working)
        {
            for question in self.after_commit.take() {
                self.take_question(question);
            }
        }
        Ok(())
    }

    /// Commits the wanted tasks as far as they settle in time. The others get a commit when they have.
    async fn commit(
        &mut self,
        is_wanted: impl Fn(&ActiveTask) -> bool,
        is_needed: impl Fn(TaskId) -> bool,
    ) -> Result<(), StreamsError> {
        let began = Instant::now();
        self.settle(is_wanted, is_needed).await?;
        // A processor may have ignored a read that failed, and gone on with a wrong state.
        if let Some(error) = self.damage() {
            return Err(error.into());
        }
        self.pulse.begin(Activity::Committing);
        self.sender.flush(&mut self.active).await?;

        // The commit is repeated if an input topic was created again. Each repeat marks at least one more input as
        // replaced, which then commits offset 0, so the loop ends.
        loop {
            let settled = || {
                self.active
                    .values()
                    .filter(|active| active.phase == Phase::Settled)
            };
            let mut offsets: BTreeMap<_, _> = settled()
                .flat_map(|active| active.offsets(&self.consumer))
                .collect();
            self.leave_out_deleted_topics(&mut offsets)?;
            // Records that were sent need their transaction committed even without offsets.
            if offsets.is_empty() && !settled().any(|active| active.has_sent) {
                break;
            }

            let replaced = self.commit_offsets(&offsets).await?;
            if replaced.is_empty() {
                self.note_commit(offsets, began);
                break;
            }
            for (partition, id) in replaced {
                // This marks the input. It does not for a topic that only a pattern has found, and the
                // error then makes the thread roll back.
                if !self.stops_at_other_id(&partition, Some(id))? {
                    return Err(unknown(format!("the former topic `{}`", partition.topic)).into());
                }
            }
        }

        for active in self.active.values_mut() {
            // The task goes back to work. Only a commit that has covered records or results ends a series of failures.
            if active.phase == Phase::Settled && active.note_committed() {
                self.failures = None;
            }
        }
        self.pulse.begin(Activity::Waiting);
        Ok(())
    }

    /// Lets the wanted tasks flush their caches, and waits a moment for their async calls. It waits
    /// without a limit for those that are needed.
    async fn settle(
        &mut self,
        is_wanted: impl Fn(&ActiveTask) -> bool,
        is_needed: impl Fn(TaskId) -> bool,
    ) -> Result<(), StreamsError> {
        // A task that has missed an earlier commit is slow, and must not delay each of the next ones.
        let began = Instant::now();
        let mut newly_settling = BTreeSet::new();
        for (id, active) in &mut self.active {
            // `begin_commit` returns false for a task that has been settling since an earlier commit.
            if is_wanted(active) && active.begin_commit(is_needed(*id)) {
                newly_settling.insert(*id);
            }
        }

        loop {
            let now_ms = self.now_ms();
            let is_patient = began.elapsed() < SETTLE_PATIENCE;
            let mut waits = false;
            for (id, active) in &mut self.active {
                self.pulse.begin(Activity::Processing(*id));
                // This does not block, and does nothing for a task that is not settling.
                self.application.call_out(|| active.settle(now_ms))?;
                self.pulse.begin(Activity::Waiting);
                self.sender.send(active).await?;

                let is_awaited = is_needed(*id) || (is_patient && newly_settling.contains(id));
                waits |= is_awaited && active.phase == Phase::Settling;
            }

            if !waits {
                return Ok(());
            }
            // The wait may be long, so the thread goes on reporting its state and metrics.
            self.publish();
            sleep(CALL_POLL_INTERVAL).await;
        }
    }

    /// Commits offsets for the topics that they were read from. Returns the partitions whose topics
    /// were created again; the commit is done only if there is none.
    async fn commit_offsets(
        &mut self,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> Result<TopicIds, StreamsError> {
        let inputs = self.active.values().flat_map(|active| &active.inputs);
        // A replaced input commits the start of the new topic, so the former topic's id must not be checked.
        let inputs =
            inputs.filter(|input| !input.is_replaced && offsets.contains_key(&input.partition));
        let read_from = inputs
            .map(|input| (input.partition.clone(), input.topic_id))
            .collect();

        let member = self
            .member
            .as_ref()
            .and_then(StreamsMember::group_metadata)
            .ok_or(StreamsError::Fenced)?;
        let committed = tokio::select! {
            biased;
            committed = self.sender.commit(&self.consumer, &member, offsets, &read_from) => committed,
            error = deletion(&self.consumer, offsets) => Err(error),
        };

        // After a recoverable error the group may have gone on without this member, or the commit may
        // count after all. Only a new membership proves that the next offsets come from a coordinator
        // that knows.
        if committed.as_ref().is_err_and(StreamsError::is_recoverable)
            && let Some(member) = &self.member
        {
            member.resign();
        }
        committed
    }

    fn note_commit(&mut self, offsets: BTreeMap<TopicPartition, GroupOffset>, began: Instant) {
        self.own_commits.note(offsets);
        self.backoff.reset();
        self.transaction_size.note_sent(self.sender.produced_bytes);
        self.transaction_size.end(/* is_committed */ true);
        self.totals.commits += 1;
        self.totals.committing += began.elapsed();
    }

    /// Removes the offsets of topics that the plan no longer has. With exactly-once it fails
    /// instead: a topic that one broker does not list may exist after all, and results without
    /// their offsets would then be made again.
    fn leave_out_deleted_topics(
        &self,
        offsets: &mut BTreeMap<TopicPartition, GroupOffset>,
    ) -> Result<(), StreamsError> {
        let gone = offsets
            .extract_if(.., |partition, _| self.plan.reader_of(partition).is_none())
            .last();
        if let Some((partition, _)) = gone
            && self.application.config.is_exactly_once()
        {
            return Err(unknown(format!("topic `{}`", partition.topic)).into());
        }
        Ok(())
    }

    /// Leaves these tasks without uncommitted work: commits it, or else rolls it back.
    pub(super) async fn commit_or_roll_back(
        &mut self,
        is_needed: impl Fn(TaskId) -> bool,
    ) -> Result<(), StreamsError> {
        let mut committed = self.commit_all(&is_needed).await;
        if committed.is_ok() && self.finds_new_topics().await {
            committed = self.commit_all(&is_needed).await;
        }
        self.recover(committed).await
    }

    /// Asks whether input topics were created again, before their tasks close. A running task learns that from
    /// its next fetch; the next owner would find no offset, and with `latest` skip the new topic's start.
    async fn finds_new_topics(&mut self) -> bool {
        let ids = self.input_ids().await;
        let mut has_found = false;
        for input in self
            .active
            .values_mut()
            .flat_map(|active| &mut active.inputs)
        {
            has_found |= input.note_topic_id(ids.get(&*input.partition.topic).copied());
        }
        has_found
    }

    /// Returns the ids that the input topics have now; none if no broker answers in time.
    async fn input_ids(&self) -> BTreeMap<String, Uuid> {
        let inputs = self.active.values().flat_map(|active| &active.inputs);
        let names: BTreeSet<_> = inputs.map(|input| &*input.partition.topic).collect();
        if names.is_empty() {
            return BTreeMap::new();
        }

        let admin = self.consumer.admin();
        let Ok(Ok(topics)) = timeout(FAREWELL_PATIENCE, admin.describe_topics(names)).await else {
            return BTreeMap::new();
        };
        topics
            .into_iter()
            .filter_map(|(name, topic)| Some((name, topic.ok()?.id)))
            .collect()
    }

    /// Rolls back after a recoverable error or damage to a store. Returns all other errors.
    pub(super) async fn recover(
        &mut self,
        result: Result<(), StreamsError>,
    ) -> Result<(), StreamsError> {
        match (self.damage(), result) {
            // Whatever failed beside it either follows from the damage, or will fail again.
            (Some(error), _) => {
                tracing::warn!(thread = self.name, %error, "a store is damaged; restoring it from its changelog");
                self.drop_damaged_followers();
            }
            (None, Err(error))
                if error.is_recoverable() || self.application.config.wants_retry(&error) =>
            {
                tracing::warn!(thread = self.name, %error, "discarding uncommitted work; continuing from the last commit");
                self.note_failure(&error);
            }
            (None, result) => return result,
        }

        self.roll_back().await?;
        sleep(self.backoff.next_pause()).await;
        Ok(())
    }

    fn damage(&self) -> Option<TableError> {
        let active = self.active.values().map(|active| &active.stores);
        let tasks = active.chain(
            self.restorer
                .followers
                .values()
                .map(|follower| &follower.stores),
        );
        tasks
            .flat_map(|stores| &stores.slots)
            .find_map(|store| store.damage())
    }

    /// Drops the followers that have a damaged store. The next look-up opens their stores again.
    fn drop_damaged_followers(&mut self) {
        let damaged = self
            .restorer
            .followers
            .iter()
            .filter(|(_, follower)| follower.stores.is_damaged());
        for task in damaged.map(|(task, _)| *task).collect::<Vec<_>>() {
            self.restorer.remove(task, RestoreStage::Suspended);
        }
    }

    /// Drops the running tasks and the producer. The tasks that are still assigned start again.
    pub(super) async fn roll_back(&mut self) -> Result<(), StreamsError> {
        self.totals.rollbacks += 1;
        self.transaction_size.note_sent(self.sender.produced_bytes);
        self.transaction_size.end(/* is_committed */ false);
        self.drop_active_tasks();
        if let Err(error) = self.sender.abandon().await
            && !self.application.config.wants_retry(&error)
        {
            return Err(error);
        }

        self.replace_sender()
    }

    /// Ends the work of a thread that has failed.
    pub(super) async fn give_up(&mut self, error: &StreamsError) {
        // Errors from here on would only hide the first one, and a thread that replaces this one starts afresh.
        outage::take_failure();
        if matches!(error, StreamsError::Task(_)) && !self.application.config.is_exactly_once() {
            // The failed record's dead letter is among the outputs.
            let _ = timeout(FAREWELL_PATIENCE, self.sender.flush(&mut self.active)).await;
        }

        let _ = self.sender.abandon().await;
        self.assigned = None;
        self.drop_active_tasks();
    }

    fn drop_active_tasks(&mut self) {
        self.totals.tasks_closed += self.active.len() as u64;
        for active in std::mem::take(&mut self.active).into_values() {
            drop(self.application.call_out(|| active.close(&self.consumer)));
        }
        // Another member may have run the restoring tasks since they were looked up.
        self.suspend_followers(|_, role| role == Role::Active);
        self.publish();
    }

    /// Returns the stores of the thread, except those of tasks that have missed the last commit. Those
    /// that may be read now are compacted eagerly.
    fn stores(&self) -> impl Iterator<Item = (&Rc<StoreSlot>, Compaction)> {
        let active = self
            .active
            .values()
            .filter(|active| active.phase == Phase::Working)
            .map(|active| (&active.stores.slots, true));
        let followers = self.restorer.followers.iter().map(|(task, follower)| {
            let is_standby = self.restorer.role(*task) == Some(Role::Standby);
            (&follower.stores.slots, is_standby)
        });
        let globals = [(&self.globals.stores, self.globals.is_loaded())];

        let all = active.chain(followers).chain(globals);
        all.flat_map(|(stores, is_read)| {
            stores.iter().map(move |store| {
                let compaction = if is_read {
                    Compaction::Eager
                } else {
                    Compaction::Lazy
                };
                (store, compaction)
            })
        })
    }

    fn unsaved_bytes(&self) -> usize {
        self.stores().map(|(store, _)| store.unsaved_bytes()).sum()
    }

    fn save_largest_stores(&self, remaining_bytes_max: usize) -> Result<(), StreamsError> {
        let mut stores: Vec<_> = self.stores().collect();
        stores.sort_by_key(|(store, _)| Reverse(store.unsaved_bytes()));
        for (store, compaction) in stores {
            if self.unsaved_bytes() <= remaining_bytes_max {
                break;
            }
            store.save(compaction)?;
        }
        Ok(())
    }

    /// Saves or compacts stores, deletes unused task folders, and tells the coordinator how much state is on disk.
    fn keep_house(&mut self) -> Result<(), StreamsError> {
        for (store, compaction) in self.stores() {
            // A checkpoint shortens the next restore. One that is too old would be discarded after a
            // restart, since it may have missed tombstones.
            if store.unsaved_offsets() >= UNSAVED_OFFSETS_MAX
                || store.unsaved_ms() >= UNSAVED_MS_MAX
            {
                store.checkpoint(compaction)?;
            } else {
                store.compact(compaction)?;
            }
        }

        // During a rebalance the tasks of unused folders may be about to come back.
        if *self.application.state.borrow() == State::Running
            && let Err(error) = self
                .application
                .dir
                .remove_unused(self.application.config.cleanup_delay)
        {
            tracing::warn!(%error, "could not delete the stores of a former task");
        }

        // The coordinator expires offsets of topics that the group does not know, unless they are committed again.
        for active in self.active.values_mut() {
            active.renews_offsets = true;
        }

        self.deployment.saved_offsets = self.task_offsets();
        self.report_offsets();
        self.last.housekeeping = Instant::now();
        Ok(())
    }

    /// Deletes the committed records of repartition topics, which have no retention of their own.
    fn purge_repartition_topics(&mut self) {
        self.last.purge = Instant::now();
        // A purge that has ended is removed, so that the next one can start.
        self.purge.try_join_next();

        let mut processed = Vec::new();
        for (task, active) in &self.active {
            let topics = &self.plan.part(*task).topics.repartition_sources;
            for input in &active.inputs {
                let is_repartition = topics
                    .iter()
                    .any(|topic| *topic.name == *input.partition.topic);
                if is_repartition && let Some(offset) = input.committed {
                    processed.push(ProcessedOffset {
                        partition: input.partition.clone(),
                        topic_id: input.topic_id,
                        offset,
                    });
                }
            }
        }

        if self.purge.is_empty() && !processed.is_empty() {
            self.purge.spawn(purge(self.consumer.admin(), processed));
        }
    }
}
