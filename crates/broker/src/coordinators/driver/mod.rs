//! Drives the machines of one internal topic: one [`Machine`] for each of its partitions that is led here.
//!
//! A machine's inputs are serialised by its lock. The records of a step are appended while the lock is held,
//! so no decision is made on a state that is not yet in the log. Answers that have to wait leave through a
//! channel when a later step gives them.

mod hosted;
mod loading;
mod timers;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use klamm_coordinator::{Moment, RequestId};
use klamm_metadata::{MetadataDelta, MetadataImage};
use klamm_protocol::Uuid;
use klamm_records::Compression;
use parking_lot::RwLock;
use tokio::sync::{Notify, oneshot};

use super::machine::{Machine, Step};
use crate::environment::Environment;
use crate::events::Events;
use crate::replicas::partition::Partition;
use hosted::HostedShard;

/// All machines of one kind that are here.
pub(crate) struct Coordinator<M: Machine> {
    environment: Environment,
    settings: M::Settings,
    compression: Compression,
    /// The number of partitions that the topic will be created with. It applies until the topic
    /// exists.
    partitions_by_default: i32,
    /// The topic's own number of partitions, as it was when it was first seen: keys must not move when
    /// partitions are added.
    partitions: OnceLock<i32>,
    machines: RwLock<BTreeMap<i32, Arc<HostedShard<M>>>>,
    /// Notified when a machine's next deadline has moved ahead.
    rescheduled: Arc<Notify>,
    /// The cluster's metadata, for machines that are yet to come.
    image: RwLock<Arc<MetadataImage>>,
    is_cut_off: AtomicBool,
    events: Arc<Events>,
}

/// The answer to a call, now or later.
pub(crate) enum Reply<R> {
    Now(R),
    /// Dropped without a value when the broker stops.
    Later(oneshot::Receiver<R>),
}

impl<M: Machine> Coordinator<M> {
    /// A coordinator that leads no partition yet.
    pub(crate) fn new(
        environment: Environment,
        settings: M::Settings,
        partitions_by_default: i32,
    ) -> Self {
        let rescheduled = Arc::new(Notify::new());
        let partitions = OnceLock::new();
        let machines = RwLock::default();
        let image = RwLock::default();
        let is_cut_off = AtomicBool::new(false);
        Self {
            environment,
            settings,
            compression: Compression::None,
            partitions_by_default,
            partitions,
            machines,
            rescheduled,
            image,
            is_cut_off,
            events: Arc::default(),
        }
    }

    /// Sets where the machines' events are recorded.
    pub(crate) fn with_events(self, events: Arc<Events>) -> Self {
        Self { events, ..self }
    }

    /// Sets the codec of the machines' batches.
    pub(crate) fn with_compression(self, compression: Compression) -> Self {
        Self {
            compression,
            ..self
        }
    }

    /// The partition of the internal topic that a group or transactional id belongs to.
    pub(crate) fn partition_for(&self, key: &str, image: &MetadataImage) -> i32 {
        let topic = || image.topics.by_name(M::TOPIC);
        let count = match (self.partitions.get(), topic()) {
            (Some(count), _) => *count,
            (None, Some(topic)) => *self
                .partitions
                .get_or_init(|| topic.partition_count() as i32),
            (None, None) => self.partitions_by_default,
        };
        klamm_coordinator::partition_for(key, count)
    }

    /// Hands a request to the machine of its partition. Where this broker does not lead the partition or is
    /// cut off, the request is refused by a machine that is inactive.
    pub(crate) fn request<'a>(
        &self,
        partition: i32,
        now: Moment,
        input: impl FnOnce(&mut M, RequestId) -> Step<'a, M>,
    ) -> Reply<M::Response> {
        self.hand_to(self.serving(partition), now, input)
    }

    /// Hands a request of the broker's own tasks to a machine. They go on while the broker is cut off.
    pub(crate) fn own_request<'a>(
        &self,
        partition: i32,
        now: Moment,
        input: impl FnOnce(&mut M, RequestId) -> Step<'a, M>,
    ) -> Reply<M::Response> {
        self.hand_to(self.machine(partition), now, input)
    }

    fn hand_to<'a>(
        &self,
        machine: Option<Arc<HostedShard<M>>>,
        now: Moment,
        input: impl FnOnce(&mut M, RequestId) -> Step<'a, M>,
    ) -> Reply<M::Response> {
        match machine {
            Some(machine) => machine.request(now, input),
            None => {
                let step = input(&mut M::inactive(self.settings.clone()), RequestId(0));
                let answer = step.answers.into_iter().next();
                let (_, response) = answer.expect("a machine that is inactive answers at once");
                Reply::Now(response)
            }
        }
    }

    /// Takes a job from a partition's machine, and runs it on a helper thread without the lock.
    /// `finish` must cope with a machine that was unloaded or reloaded meanwhile.
    pub(super) fn offload<J, R>(
        &self,
        partition: i32,
        take: impl FnOnce(&mut M, Moment) -> Option<J>,
        finish: fn(&mut M, R, Moment) -> Step<'static, M>,
    ) where
        J: FnOnce() -> R + Send + 'static,
        R: Send + 'static,
    {
        if let Some(machine) = self.serving(partition) {
            machine.offload(take, finish);
        }
    }

    /// Reads the state of a partition's machine.
    pub(crate) fn read<T>(&self, partition: i32, read: impl FnOnce(&M) -> T) -> T {
        match self.serving(partition) {
            Some(machine) => machine.read(read),
            None => read(&M::inactive(self.settings.clone())),
        }
    }

    /// Returns the signal that a partition's machine gives after each append and each commit.
    pub(crate) fn changes(&self, partition: i32) -> Arc<Notify> {
        self.machine(partition)
            .map(|machine| machine.changes.clone())
            .unwrap_or_default()
    }

    /// Reads the state of each machine in turn, or of an inactive one while the broker is cut off.
    pub(crate) fn read_all<T, E>(
        &self,
        mut read: impl FnMut(&M) -> Result<T, E>,
    ) -> Result<Vec<T>, E> {
        if self.is_cut_off.load(Ordering::Acquire) {
            return Ok(vec![read(&M::inactive(self.settings.clone()))?]);
        }
        self.all()
            .iter()
            .map(|machine| machine.read(&mut read))
            .collect()
    }

    /// How many machines still replay their partition.
    pub(crate) fn loading_count(&self) -> usize {
        self.all()
            .iter()
            .filter(|machine| machine.read(M::is_loading))
            .count()
    }

    /// This broker leads a partition of the topic now: replays it, and then coordinates.
    pub(crate) fn load(&self, partition: Arc<Partition>) {
        let index = partition.index();
        let machine = HostedShard::new(
            partition,
            self.settings.clone(),
            self.compression,
            self.environment.clone(),
            self.events.clone(),
            self.rescheduled.clone(),
        );
        machine.follow_metadata(&self.image.read(), &MetadataDelta::default());
        let machine = Arc::new(machine);

        let earlier = self.machines.write().insert(index, machine.clone());
        if let Some(earlier) = earlier {
            earlier.unload();
        }
        loading::start(&self.environment, machine);
    }

    /// This broker no longer leads a partition of the topic.
    pub(crate) fn unload(&self, index: i32) {
        if let Some(machine) = self.machines.write().remove(&index) {
            machine.unload();
        }
    }

    /// Tells every machine what the cluster's metadata is now.
    pub(crate) fn follow_metadata(&self, image: &Arc<MetadataImage>, delta: &MetadataDelta) {
        *self.image.write() = image.clone();
        for machine in self.all() {
            machine.follow_metadata(image, delta);
        }
    }

    /// Tells every machine which topics are gone.
    pub(crate) fn topics_deleted(&self, topics: &[(Uuid, &str)]) {
        for machine in self.all() {
            machine.topics_deleted(topics);
        }
    }

    /// Runs the machines' timers for ever.
    pub(crate) async fn run_timers(self: Arc<Self>) {
        timers::run(&self).await;
    }

    pub(super) fn set_cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Ordering::Release);
    }

    /// Returns the machine of a partition, if it may answer clients.
    fn serving(&self, index: i32) -> Option<Arc<HostedShard<M>>> {
        let machine = self.machine(index)?;
        if self.is_cut_off.load(Ordering::Acquire) {
            return None;
        }
        Some(machine)
    }

    fn machine(&self, index: i32) -> Option<Arc<HostedShard<M>>> {
        self.machines.read().get(&index).cloned()
    }

    fn all(&self) -> Vec<Arc<HostedShard<M>>> {
        self.machines.read().values().cloned().collect()
    }
}

/// Returns the present time on both clocks, as machines take it.
pub(crate) fn moment(environment: &Environment) -> Moment {
    Moment {
        monotonic_ms: environment.clock.monotonic_ms(),
        wall_ms: environment.clock.now_ms(),
    }
}
