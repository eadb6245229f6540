//! Reads changelogs into stores: for active tasks until they have caught up, and for standbys
//! without end.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use klamm_client::{ConsumeError, Consumer, Event, Records, StartAt, TopicPartition};

use super::StreamsError;
use super::catch_up::CatchUp;
use super::input::headers;
use super::input_rows::InputRows;
use super::lookup::{Lookup, Role};
use super::state_dir::TaskStores;
use crate::config::StreamsConfig;
use crate::restore_event::{RestoreEvent, RestoreStage};
use crate::task::TaskId;
use crate::task::state::StoreSlot;

/// A task that has stores, but does not run. Its stores hold only committed changes.
pub(super) struct Follower {
    pub stores: TaskStores,
    /// `None` while the task waits for a look-up.
    pub goal: Option<(Role, Rc<Lookup>)>,
}

/// A changelog partition that is being read.
struct Reading {
    task: TaskId,
    role: Role,
    store: Rc<StoreSlot>,
    end: i64,
    restored: u64,
    catch_up: CatchUp,
}

pub(super) struct Restorer {
    pub consumer: Consumer,
    pub followers: BTreeMap<TaskId, Follower>,
    /// Records restored by this thread.
    pub restored: u64,
    readings: BTreeMap<TopicPartition, Reading>,
    config: Arc<StreamsConfig>,
}

impl Restorer {
    pub(super) fn new(consumer: Consumer, config: Arc<StreamsConfig>) -> Self {
        Self {
            consumer,
            followers: BTreeMap::new(),
            restored: 0,
            readings: BTreeMap::new(),
            config,
        }
    }

    /// Keeps stores until a look-up says how far to restore them.
    pub(super) fn keep(&mut self, task: TaskId, stores: TaskStores) {
        self.followers.insert(task, Follower { stores, goal: None });
    }

    /// Begins to restore a task's stores. `lookup` has the task's committed offsets and the ends of its changelogs.
    pub(super) fn follow(
        &mut self,
        task: TaskId,
        stores: TaskStores,
        role: Role,
        lookup: &Rc<Lookup>,
    ) {
        // Restoring newer rows must not expire windows that are still open, or whose final results are not sent.
        lookup.hold_expiry(task, &stores.slots);
        for store in &stores.slots {
            // A store without a changelog or a mirrored input topic has nothing to restore.
            let Some((partition, end)) = lookup.restore_range(task, store) else {
                continue;
            };
            // A store that is behind for longer than this may miss tombstones; see `wipe_outdated`.
            store.age_ms_max.set(lookup.age_ms_max(&partition.topic));
            let reading = Reading {
                task,
                role,
                store: store.clone(),
                end,
                restored: 0,
                catch_up: CatchUp::default(),
            };

            if !reading.is_done() {
                let offset = store.offset.get();
                // An empty store has offset 0, which retention may have deleted from the topic.
                let start = if offset == 0 {
                    StartAt::Earliest
                } else {
                    StartAt::Offset(offset)
                };
                self.consumer.assign_also(partition.clone(), start);
            }
            reading.tell(&self.config, RestoreStage::Started);
            self.readings.insert(partition, reading);
        }

        self.followers.insert(
            task,
            Follower {
                stores,
                goal: Some((role, lookup.clone())),
            },
        );
    }

    /// Stops restoring a task and returns it.
    pub(super) fn remove(&mut self, task: TaskId, stage: RestoreStage) -> Option<Follower> {
        for (partition, reading) in self
            .readings
            .extract_if(.., |_, reading| reading.task == task)
        {
            self.consumer.unassign(&partition);
            reading.tell(&self.config, stage);
        }
        self.followers.remove(&task)
    }

    /// Returns the role that a task is being restored for.
    pub(super) fn role(&self, task: TaskId) -> Option<Role> {
        self.followers
            .get(&task)?
            .goal
            .as_ref()
            .map(|(role, _)| *role)
    }

    /// Takes an active task whose stores have caught up.
    pub(super) fn take_restored(&mut self) -> Option<(TaskId, TaskStores, Rc<Lookup>)> {
        let mut tasks = self.followers.keys().copied();
        let task =
            tasks.find(|task| self.role(*task) == Some(Role::Active) && self.lag(*task) == 0)?;
        let Follower { stores, goal } = self.remove(task, RestoreStage::Ended)?;
        let (_, lookup) = goal?;
        Some((task, stores, lookup))
    }

    /// Returns the number of changelog offsets that a task's stores are behind.
    pub(super) fn lag(&self, task: TaskId) -> i64 {
        let stores = self
            .followers
            .get(&task)
            .into_iter()
            .flat_map(|follower| &follower.stores.slots);
        let readings = stores.filter_map(|store| {
            self.readings.get(&TopicPartition {
                topic: store.restored_from.clone()?,
                partition: task.partition,
            })
        });
        readings
            .map(|reading| (reading.end - reading.store.offset.get()).max(0))
            .sum()
    }

    /// Notes how far the standbys are up to date.
    pub(super) fn note_time(&mut self, now_ms: i64) {
        for reading in self.readings.values_mut() {
            if reading.role != Role::Standby {
                continue;
            }
            let offset = reading.store.offset.get();
            if let Some(at_ms) = reading.catch_up.note(offset, reading.end, now_ms) {
                reading.store.current_at_ms.set(at_ms);
            }
        }
    }

    /// Deletes the stores that may have missed tombstones while the thread was away. They are restored again.
    pub(super) fn wipe_outdated(&mut self, absence_ms: i64) -> Result<(), StreamsError> {
        let is_outdated = |store: &Rc<StoreSlot>| absence_ms > store.age_ms_max.get();
        let outdated = self
            .followers
            .iter()
            .filter(|(_, follower)| follower.stores.slots.iter().any(is_outdated));
        for task in outdated.map(|(task, _)| *task).collect::<Vec<_>>() {
            tracing::warn!(%task, absence_ms, "the task's stores may have missed deletes that compaction has removed; restoring them from the start");
            if let Some(follower) = self.remove(task, RestoreStage::Suspended) {
                follower.stores.wipe()?;
            }
        }
        Ok(())
    }

    pub(super) fn handle(
        &mut self,
        event: Result<Event, ConsumeError>,
    ) -> Result<(), StreamsError> {
        match event {
            Ok(Event::Records(records)) => {
                self.advance(records.partition(), records.next_offset(), Some(&records))
            }
            Ok(Event::EndOfPartition { partition, offset }) => {
                self.advance(&partition, offset, None)
            }
            Ok(_) => Ok(()),
            Err(ConsumeError::NoOffset { partition }) => {
                tracing::warn!(%partition, "a store's offset is no longer in its changelog; restoring from the start");
                let task = self.readings.get(&partition).map(|reading| reading.task);
                if let Some(task) = task
                    && let Some(follower) = self.remove(task, RestoreStage::Suspended)
                {
                    follower.stores.wipe()?;
                }
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Restores the records that lie before the reading's end, and moves the store's offset to
    /// `next`, at most to that end.
    fn advance(
        &mut self,
        partition: &TopicPartition,
        next: i64,
        records: Option<&Records>,
    ) -> Result<(), StreamsError> {
        // A partition without a reading belongs to a task that has been removed.
        let Some(reading) = self.readings.get_mut(partition) else {
            return Ok(());
        };
        // A standby's end moves with the changelog, and its lag is measured against that.
        if reading.is_endless() {
            reading.end = next.max(self.consumer.high_watermark(partition).unwrap_or(0));
        }

        for record in records.into_iter().flatten() {
            let record = record?;
            // A record without a key is no row. In a mirrored input topic, those from `end` on are yet to be processed.
            if let Some(key) = record.key
                && record.offset < reading.end
            {
                let task = reading.task;
                let store = &*reading.store;
                // A store with a `source` mirrors an input topic, whose records are converted to the store's serdes.
                match store.source.as_deref() {
                    Some(reader) => InputRows {
                        task,
                        partition,
                        store,
                        reader,
                        config: &self.config,
                    }
                    .restore(record)
                    .map(drop)?,
                    None => store.restore(
                        key,
                        record.value,
                        record.timestamp,
                        &headers(record.headers),
                    )?,
                }
                reading.restored += 1;
                self.restored += 1;
            }
        }

        reading.store.offset.set(next.min(reading.end));
        if records.is_some() {
            reading.tell(&self.config, RestoreStage::Batch);
        }
        if reading.is_done() {
            self.consumer.unassign(partition);
        }
        Ok(())
    }
}

impl Reading {
    /// Returns whether a standby follows a changelog. A mirrored input topic is read only to its committed offset.
    fn is_endless(&self) -> bool {
        self.role == Role::Standby && self.store.changelog.is_some()
    }

    fn is_done(&self) -> bool {
        !self.is_endless() && self.store.offset.get() >= self.end
    }

    fn tell(&self, config: &StreamsConfig, stage: RestoreStage) {
        let Self {
            task,
            end: end_offset,
            restored,
            ..
        } = *self;

        let store = self.store.spec.name();
        let offset = self.store.offset.get();
        let is_standby = self.role == Role::Standby;
        if stage != RestoreStage::Batch && !is_standby {
            tracing::info!(%task, store, ?stage, offset, end_offset, restored, "restore");
        }
        if let Some(listener) = &config.restore_listener {
            listener(&RestoreEvent {
                stage,
                task,
                store,
                is_standby,
                offset,
                end_offset,
                restored,
            });
        }
    }
}
