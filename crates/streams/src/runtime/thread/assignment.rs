//! The life of a task in a thread: assigned, looked up, restored, running, and given up.
//!
//! Stores stay open when a task changes between active and standby.
//!
//! A look-up fetches the cluster's topics, the tasks' committed offsets and the ends of their changelogs in
//! the background. A follower is a task that has stores but does not run, and a look-up gives it its role
//! in the restorer. Clearing `last.lookup` or `last.report` makes the next look-up, or the next report of
//! the thread's state, due at once.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use klamm_client::{
    AutoOffsetReset, ConsumeError, GroupOffset, StartAt, StreamsMember, StreamsTasks,
    TopicPartition, Uuid,
};
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

use super::StreamThread;
use crate::limits::{ABSENCE_MS_MIN, LOOKUP_WARNING_INTERVAL, RETRY_PAUSE};
use crate::runtime::active::ActiveTask;
use crate::runtime::application::Application;
use crate::runtime::input::Input;
use crate::runtime::lookup::{Lookup, Role};
use crate::runtime::own_commits::StaleOffset;
use crate::runtime::state_dir::TaskStores;
use crate::runtime::table_fill::TableFill;
use crate::runtime::{RestoreStage, StreamsError};
use crate::task::state::StoreSlot;
use crate::task::{TaskGraph, TaskId};
use crate::topology::OffsetReset;
use crate::windows::millis;

impl StreamThread {
    /// Commits and gives up the tasks that are not in the new assignment.
    pub(super) async fn assign(&mut self, tasks: &StreamsTasks) -> Result<(), StreamsError> {
        let standbys = tasks
            .standby
            .iter()
            .chain(&tasks.warmup)
            .map(|task| (task, Role::Standby));
        let roles = standbys.chain(tasks.active.iter().map(|task| (task, Role::Active)));
        let assigned: BTreeMap<_, _> = roles
            .filter_map(|(task, role)| Some((self.plan.task_id(task)?, role)))
            .collect();
        tracing::info!(thread = self.name, active = ?tasks.active, standby = ?tasks.standby, warmup = ?tasks.warmup, "tasks assigned");

        let is_revoked = |task: TaskId| assigned.get(&task) != Some(&Role::Active);
        if self.active.keys().copied().any(is_revoked) {
            self.commit_or_roll_back(is_revoked).await?;
        }
        self.keep_only(&assigned)?;
        self.assigned = Some(assigned);
        Ok(())
    }

    /// Closes all other tasks and saves their stores. Everything must be committed.
    pub(super) fn keep_only(&mut self, kept: &BTreeMap<TaskId, Role>) -> Result<(), StreamsError> {
        for (task, active) in self
            .active
            .extract_if(.., |task, _| kept.get(task) != Some(&Role::Active))
        {
            self.totals.tasks_closed += 1;
            self.restorer.keep(
                task,
                self.application.call_out(|| active.close(&self.consumer)),
            );
        }

        self.suspend_followers(|task, role| kept.get(&task) != Some(&role));
        let gone = self
            .restorer
            .followers
            .extract_if(.., |task, _| !kept.contains_key(task));
        for (_, follower) in gone {
            follower.stores.close()?;
        }
        Ok(())
    }

    /// Makes these followers wait for a new look-up, and drops the look-up that is under way.
    pub(super) fn suspend_followers(&mut self, is_outdated: impl Fn(TaskId, Role) -> bool) {
        for task in self.restorer.followers.keys().copied().collect::<Vec<_>>() {
            if self
                .restorer
                .role(task)
                .is_some_and(|role| is_outdated(task, role))
                && let Some(follower) = self.restorer.remove(task, RestoreStage::Suspended)
            {
                self.restorer.keep(task, follower.stores);
            }
        }

        self.lookup = JoinSet::new();
        self.last.lookup = None;
        self.last.report = None;
    }

    /// Takes the result of a look-up, and starts the next one if tasks need it.
    pub(super) fn look_up(&mut self) -> Result<(), StreamsError> {
        if let Some(found) = self.lookup.try_join_next() {
            self.looked_up(found)?;
        }
        // A look-up needs an assignment, and only one runs at a time.
        if !self.lookup.is_empty() {
            return Ok(());
        }
        let Some(assigned) = &self.assigned else {
            return Ok(());
        };

        let since = self.last.lookup.map_or(Duration::MAX, |at| at.elapsed());
        // The interval is short before the first success, and after a failure.
        let interval = if self.knows_topics && self.unanswered_since.is_none() {
            self.lookup_interval
        } else {
            RETRY_PAUSE
        };
        // Periodic look-ups find changed topics. They rest while the coordinator reports an obstacle to the
        // assignment, such as a missing topic.
        let is_due = since >= interval && self.obstacle.is_none();

        let needs_lookup = |task: TaskId| match self.restorer.role(task) {
            // The task exists only for an input of a newer topology, but this one's topics may gain its partition.
            None if self.lacks_input_of(task) => is_due,
            None => !self.active.contains_key(&task),
            // Some standbys go by the active task's commits in how far they restore, or which windows they keep.
            Some(role) => {
                is_due && role == Role::Standby && self.plan.part(task).standbys_need_commits()
            }
        };
        let tasks = assigned.iter().map(|(task, role)| (*task, *role));
        let tasks: BTreeMap<_, _> = tasks.filter(|(task, _)| needs_lookup(*task)).collect();

        if (is_due || (!tasks.is_empty() && since >= RETRY_PAUSE))
            && let Some(member) = self.member.as_ref().and_then(StreamsMember::group_metadata)
        {
            // The thread is stale if its group has a newer topology.
            let is_stale = self.deployment.is_stale();
            self.unanswered_since.get_or_insert_with(Instant::now);
            self.lookup.spawn(Lookup::run(
                self.consumer.admin(),
                member,
                self.plan.clone(),
                tasks,
                is_stale,
            ));
        }
        Ok(())
    }

    /// Applies the result of a look-up: its tasks begin to restore, and running tasks learn of
    /// changed inputs.
    pub(super) fn looked_up(
        &mut self,
        found: Result<Result<Lookup, StreamsError>, JoinError>,
    ) -> Result<(), StreamsError> {
        self.last.lookup = Some(Instant::now());
        self.last.report = None;
        let found = found.map_err(|error| StreamsError::Panicked(error.to_string()))?;
        let lookup = match found {
            Err(error) if error.is_recoverable() => {
                self.note_failed_lookup(&error);
                return Ok(());
            }
            found => Rc::new(found?),
        };

        self.unanswered_since = None;
        self.check_store_topics(&lookup)?;
        self.plan = lookup.plan.clone();
        // Each task that was looked up is now either in `tasks`, or has no input in this version of the topology.
        self.deployment
            .without_input
            .retain(|task| !lookup.tasks.contains_key(task));
        self.deployment.without_input.extend(&lookup.without_input);
        if !self.believes(&lookup)? {
            return Ok(());
        }

        let now_ms = self.now_ms();
        self.note_current_stores(now_ms)?;
        let Application {
            topology,
            config,
            dir,
            ..
        } = &*self.application;
        self.knows_topics = true;
        // Interactive queries and watermarks take the partition counts from the instance's shared state.
        self.application
            .change(|board| board.counts = lookup.counts.clone());

        for (&task, &role) in &lookup.tasks {
            // A follower keeps its open stores. Any other task opens those in its folder.
            let stores = match self.restorer.remove(task, RestoreStage::Suspended) {
                Some(follower) => Some(follower.stores),
                None => {
                    let slots = topology.make_stores(&self.plan.part(task).members, config);
                    self.application
                        .call_out(|| dir.claim(task, slots, &lookup, config, now_ms))?
                }
            };
            // If another thread still has the task's folder, a later look-up tries again.
            if let Some(stores) = stores {
                self.restorer.follow(task, stores, role, &lookup);
            }
        }

        // A running task that has gained or lost an input restarts after its next commit.
        for (task, active) in &mut self.active {
            active.task.graph.partition_counts = Some(lookup.counts.clone());
            let inputs = self.plan.inputs(*task, &lookup.counts);
            // `is_later` marks a topic that only a pattern has found. Other inputs notice a new topic id as
            // they fetch or commit.
            let is_gone = |input: &Input| {
                input.is_later
                    && lookup.topic_ids.get(&input.partition.topic) != Some(&input.topic_id)
            };
            let is_new = |partition: &TopicPartition| {
                active
                    .inputs
                    .iter()
                    .all(|input| input.partition != *partition)
            };
            active.has_new_inputs = inputs.iter().any(is_new) || active.inputs.iter().any(is_gone);
        }
        Ok(())
    }

    fn note_failed_lookup(&mut self, error: &StreamsError) {
        let is_long = self
            .unanswered_since
            .is_some_and(|since| since.elapsed() >= self.request_timeout);
        if is_long
            && self
                .last
                .lookup_warning
                .is_none_or(|at| at.elapsed() >= LOOKUP_WARNING_INTERVAL)
        {
            self.last.lookup_warning = Some(Instant::now());
            tracing::warn!(thread = self.name, %error, "not ready: cannot look up the tasks' topics and offsets; trying again");
        } else {
            tracing::debug!(thread = self.name, %error, "could not look up the tasks' topics and offsets; trying again");
        }
    }

    /// Notes which stores are up to date, now that brokers have answered.
    fn note_current_stores(&mut self, now_ms: i64) -> Result<(), StreamsError> {
        let absence_ms = now_ms - std::mem::replace(&mut self.answered_at_ms, now_ms);
        if absence_ms >= ABSENCE_MS_MIN {
            // The running tasks have probably been fenced, and the thread has yet to hear of it.
            return self.restorer.wipe_outdated(absence_ms);
        }

        self.restorer.note_time(now_ms);
        for store in self.active.values().flat_map(|active| &active.stores.slots) {
            store.current_at_ms.set(now_ms);
        }
        Ok(())
    }

    /// Fails if a topic that a store is restored from was created again, as the coordinator does with a deleted
    /// changelog. The tasks would run on, and the next restore would lose their state without a sign.
    fn check_store_topics(&mut self, lookup: &Lookup) -> Result<(), StreamsError> {
        for part in lookup.plan.0.values() {
            for topic in part
                .store_topics()
                .chain(part.inputs.keys().map(|topic| &**topic))
            {
                self.first_ids
                    .entry(topic.to_owned())
                    .or_insert(lookup.topic_ids[topic]);
            }
            if let Some(topic) = part
                .store_topics()
                .find(|topic| !self.is_first_id(topic, lookup.topic_ids[*topic]))
            {
                return Err(StreamsError::StoreTopicReplaced {
                    topic: topic.to_owned(),
                });
            }
        }
        Ok(())
    }

    /// Returns whether the look-up's offsets can be used, by comparing them with the thread's own
    /// commits. A coordinator with lower ones may be deposed, so the thread joins its group again
    /// before it considers a commit lost.
    fn believes(&mut self, lookup: &Lookup) -> Result<bool, StreamsError> {
        // This forgets the commits for topics that were deleted or created again.
        self.own_commits.note_topics(&lookup.topic_ids);
        let active = lookup
            .tasks
            .iter()
            .filter(|(_, role)| **role == Role::Active);
        let inputs = active.flat_map(|(task, _)| self.plan.inputs(*task, &lookup.counts));
        let behind = self.own_commits.behind(inputs, &lookup.committed);

        let Some(StaleOffset {
            partition,
            committed,
            found,
        }) = behind
        else {
            return Ok(true);
        };

        tracing::warn!(thread = self.name, %partition, committed, found, "the group's committed offset is lower than \
            the offset that this thread last committed");
        if !self.own_commits.has_rejoined {
            if let Some(member) = &self.member {
                member.resign();
            }
            return Ok(false);
        }
        if self.application.config.is_exactly_once() {
            return Err(StreamsError::OffsetLost {
                partition,
                committed,
                found,
            });
        }
        // The commit is lost. At-least-once allows its records to be processed again.
        self.own_commits.forget();
        Ok(true)
    }

    /// Initializes the processors of a restored task and begins to read its input.
    pub(super) fn start_task(
        &mut self,
        id: TaskId,
        stores: TaskStores,
        lookup: &Lookup,
    ) -> Result<(), StreamsError> {
        let Application {
            topology, config, ..
        } = &*self.application;
        let mut graph = TaskGraph::new(
            id,
            config,
            &stores.slots,
            &self.globals.stores,
            self.now_ms(),
        );
        graph.partition_counts = Some(lookup.counts.clone());
        // Operators may stop in a burst of outputs, since this thread keeps calling them until they have finished.
        graph.may_pause = true;
        // An operator that blocks reports its activity through the pulse, and finds the deadline for closing there.
        graph.pulse = self.pulse.clone();
        let part = lookup.plan.part(id);
        // `call_out` gives the processors' `init` the background runtime.
        let mut task = self
            .application
            .call_out(|| topology.make_task(&part.members, graph))?;
        // Windows behind a repartition topic, and the operators that lead to them, get watermarks.
        topology.add_clocks(&part.members, &mut task.graph);

        let mut inputs = Vec::new();
        for partition in lookup.plan.inputs(id, &lookup.counts) {
            let committed = lookup.committed.get(&partition);
            let topic_id = lookup.topic_ids[&partition.topic];
            let mut input = Input::new(partition, topic_id, committed, part, &mut task);
            input.fill =
                committed.and_then(|committed| self.table_fill(&input, committed, id, &stores));
            self.begin_reading(&input, committed)?;
            inputs.push(input);
        }

        let mut active = ActiveTask::new(task, stores, inputs, part);
        // The inputs are those of the look-up before the restore. If the thread's plan has lost one since, its
        // records would find no task, so the task has to restart.
        let is_unknown = |input: &Input| self.plan.reader_of(&input.partition).is_none();
        active.has_new_inputs = active.inputs.iter().any(is_unknown);

        self.warn_of_lost_offsets(&active);
        // The stores have just caught up. Their checkpoints keep this time, to tell whether they may miss tombstones.
        for store in &active.stores.slots {
            store.current_at_ms.set(self.now_ms());
        }
        self.active.insert(id, active);
        self.totals.tasks_created += 1;
        self.last.report = None;
        Ok(())
    }

    /// Returns the fill that the table of this input needs, if any. A table that has gained a store fills it from
    /// the records below the committed offset.
    fn table_fill(
        &self,
        input: &Input,
        committed: &GroupOffset,
        task: TaskId,
        stores: &TaskStores,
    ) -> Option<TableFill> {
        let partition = &input.partition;
        let name = self.plan.part(task).tables.get(&partition.topic)?;
        let store = stores.slots.iter().find(|store| store.spec.name == *name)?;
        // A table that is told to begin at a later time does not want the earlier rows.
        if matches!(
            self.reset(partition),
            Ok(StartAt::Latest | StartAt::Timestamp(_))
        ) {
            return None;
        }

        let reader = self.application.topology.reader_of(&partition.topic)?;
        let fill = TableFill::begin(store, reader, committed, input.committed_notes.as_ref())?;
        tracing::info!(%task, store = name, %partition, "the table's store is new; filling it from its topic");
        Some(fill)
    }

    fn begin_reading(
        &self,
        input: &Input,
        committed: Option<&GroupOffset>,
    ) -> Result<(), StreamsError> {
        let partition = &input.partition;
        let start = match (&input.fill, committed) {
            (Some(fill), _) if fill.next > 0 => StartAt::Offset(fill.next),
            (Some(_), _) => StartAt::Earliest,
            (None, Some(committed)) => {
                self.consumer.assign_committed(partition, committed);
                return Ok(());
            }
            (None, None) => self.start_without_offset(partition, input.topic_id)?,
        };
        self.consumer.assign_also(partition.clone(), start);
        Ok(())
    }

    /// All records of a topic that was created again are newer than the thread, so `latest` would skip them.
    fn start_without_offset(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
    ) -> Result<StartAt, StreamsError> {
        let start = self.reset(partition)?;
        Ok(if self.is_first_id(&partition.topic, topic_id) {
            start
        } else {
            StartAt::Earliest
        })
    }

    fn is_first_id(&self, topic: &str, id: Uuid) -> bool {
        self.first_ids.get(topic).is_none_or(|first| *first == id)
    }

    /// Warns of a task that has state but no offsets. The offsets of a stopped application expire,
    /// and its changelogs do not.
    fn warn_of_lost_offsets(&mut self, active: &ActiveTask) {
        let has_rows =
            |store: &&Rc<StoreSlot>| store.changelog.is_some() && store.approximate_len() > 0;
        if active.inputs.iter().all(|input| input.committed.is_none())
            && let Some(store) = active.stores.slots.iter().find(has_rows)
        {
            self.totals.offset_resets += 1;
            tracing::warn!(
                task = %active.task.id(),
                store = store.spec.name(),
                "the task has state but no committed offset, for example because offsets.retention.minutes expired; \
                 its stores may now count records twice or miss some. `klamm streams reset APPLICATION --execute` \
                 recomputes them from the input"
            );
        }
    }

    /// Returns where to read a partition that has no valid offset.
    pub(super) fn reset(&self, partition: &TopicPartition) -> Result<StartAt, StreamsError> {
        let own = self
            .plan
            .reader_of(partition)
            .and_then(|task| self.plan.part(task).inputs[&partition.topic]);
        let ago = |ms: i64| Ok(StartAt::Timestamp((self.now_ms() - ms).max(0)));
        let configured = self
            .application
            .config
            .chosen_consumer("main")?
            .auto_offset_reset;

        // The source's own policy overrides the consumer's setting.
        match (own, configured) {
            (Some(OffsetReset::Earliest), _) | (None, AutoOffsetReset::Earliest) => {
                Ok(StartAt::Earliest)
            }
            (Some(OffsetReset::Latest), _) | (None, AutoOffsetReset::Latest) => Ok(StartAt::Latest),
            (Some(OffsetReset::ByDuration(duration)), _) => ago(millis(duration)),
            (None, AutoOffsetReset::ByDuration { ms }) => ago(ms),
            (Some(OffsetReset::None), _) | (None, AutoOffsetReset::None) => {
                Err(ConsumeError::NoOffset {
                    partition: partition.clone(),
                }
                .into())
            }
        }
    }
}
