//! Runs a topology without a broker, for tests.

mod mock;
mod records;
#[cfg(test)]
mod tests;
mod watermarks;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{TopicPartition, partition_for_key};

pub use self::mock::MockProcessorContext;
pub use self::records::{ProducedRecord, TestRecord};
use self::watermarks::DriverWatermarks;
use crate::config::StreamsConfig;
use crate::error::{BoxError, OperatorError, TaskError};
use crate::limits::DRIVER_IDLE_STEPS;
use crate::processor::ProcessorContext;
use crate::record::Headers;
use crate::serde::HasSerde;
use crate::task::state::{
    KeyValueStore, SessionStore, StoreEntry, StoreSlot, VersionedStore, WindowStore,
};
use crate::task::{Context, RawRecord, Task, TaskGraph, TaskId};
use crate::topology::Topology;

/// Runs a topology without a broker, one record at a time, for tests.
///
/// Topics have one partition unless the driver is made by [`Self::with_partitions`]. The wall clock
/// only moves with [`Self::advance_wall_clock`].
///
/// Windows close by the same rules as in production. With one partition and no setting for time, a
/// test need not wait for idle inputs: the watermark is always current, which gives Java's results.
///
/// ```
/// use klamm_streams::{StreamsBuilder, StreamsConfig, TestRecord, TopologyTestDriver};
///
/// let builder = StreamsBuilder::new();
/// builder.stream::<String, String>("words").group_by_key().count("counts").to_stream().to("counts");
///
/// let mut driver = TopologyTestDriver::new(&builder.build()?, StreamsConfig::new("app", ""))?;
/// let word = |time| TestRecord::new("word".to_owned(), String::new(), time);
/// driver.pipe("words", word(1))?;
/// driver.pipe("words", word(2))?;
/// let counts: Vec<TestRecord<String, i64>> = driver.read("counts")?;
/// assert_eq!(counts.last().and_then(|record| record.value), Some(2));
/// # Ok::<_, klamm_streams::BoxError>(())
/// ```
pub struct TopologyTestDriver {
    /// Never empty.
    tasks: Vec<Task>,
    global: Task,
    /// `None` if no window waits for an input.
    watermarks: Option<DriverWatermarks>,
    partitions: i32,
    /// The partition whose stores the test reads.
    selected_partition: i32,
    now: i64,
    offsets: BTreeMap<TopicPartition, i64>,
    produced: Vec<ProducedRecord>,
}

impl TopologyTestDriver {
    /// Starts the topology at time 0.
    pub fn new(topology: &Topology, config: StreamsConfig) -> Result<Self, TaskError> {
        Self::starting_at(topology, config, 0)
    }

    /// Starts the topology at a time of the wall clock, in milliseconds since the epoch.
    pub fn starting_at(
        topology: &Topology,
        config: StreamsConfig,
        now: i64,
    ) -> Result<Self, TaskError> {
        Self::with_partitions(topology, config, 1, now)
    }

    /// Starts the topology with this many partitions in every topic, including internal ones.
    ///
    /// `now` is the time of the wall clock; if it is 0, no timestamp counts as a future one. As in
    /// production, a partition without records holds windows open until the idle time has passed.
    ///
    /// # Errors
    ///
    /// Fails if `partitions` is not positive, or if a processor cannot be initialized.
    pub fn with_partitions(
        topology: &Topology,
        config: StreamsConfig,
        partitions: i32,
        now: i64,
    ) -> Result<Self, TaskError> {
        if partitions < 1 {
            return Err(error(
                format!("a topic cannot have {partitions} partitions").into(),
            ));
        }
        let config = Arc::new(config.for_tests());
        let stores: Vec<Rc<StoreSlot>> = topology.make_global_stores(&config);
        let global = TaskGraph::new(TaskId::GLOBAL, &config, &[], &stores, now);
        let global = topology.make_task(&topology.global_members(), global)?;

        let waits = partitions > 1 || watermarks::are_configured(topology, &config);
        let mut watermarks = (waits && config.uses_watermarks()).then(DriverWatermarks::default);
        let mut parts = Vec::from_iter(topology.subtopologies());
        // Like Java's driver, this one then runs the whole topology as one task.
        if (partitions == 1 && watermarks.is_none()) || parts.is_empty() {
            parts = vec![(
                0,
                parts.into_iter().flat_map(|(_, members)| members).collect(),
            )];
        }

        let mut tasks = Vec::new();
        for (subtopology, members) in parts {
            for partition in 0..partitions {
                let id = TaskId {
                    subtopology,
                    partition,
                };
                let own = topology.make_stores(&members, &config);
                let mut graph = TaskGraph::new(id, &config, &own, &stores, now);
                graph.driver_partitions = partitions;
                graph.timing.is_undated = now == 0;
                let mut task = topology.make_task(&members, graph)?;
                if let Some(watermarks) = &mut watermarks {
                    watermarks.add_task(topology, &members, &mut task);
                    // The first tick keeps the stores from expiring rows ahead of the watermark.
                    task.tick(now)?;
                }
                tasks.push(task);
            }
        }

        Ok(Self {
            tasks,
            global,
            watermarks,
            partitions,
            selected_partition: 0,
            now,
            offsets: BTreeMap::new(),
            produced: Vec::new(),
        })
    }

    /// Gives a record to the topology and processes all that comes of it. Its key chooses the partition.
    pub fn pipe<K: HasSerde, V: HasSerde>(
        &mut self,
        topic: &str,
        record: TestRecord<K, V>,
    ) -> Result<(), TaskError> {
        self.pipe_record(topic, None, &record)
    }

    /// Like [`Self::pipe`], but writes the record to a chosen partition.
    pub fn pipe_to<K: HasSerde, V: HasSerde>(
        &mut self,
        topic: &str,
        partition: i32,
        record: TestRecord<K, V>,
    ) -> Result<(), TaskError> {
        self.check_partition(partition)?;
        self.pipe_record(topic, Some(partition), &record)
    }

    fn pipe_record<K: HasSerde, V: HasSerde>(
        &mut self,
        topic: &str,
        partition: Option<i32>,
        record: &TestRecord<K, V>,
    ) -> Result<(), TaskError> {
        if !self.reads(topic) {
            return Err(error(
                format!("the topology does not read topic {topic}").into(),
            ));
        }
        let raw = record
            .to_raw(topic)
            .map_err(|cause| error(Box::new(cause)))?;
        self.add(raw, partition)?;
        self.process()?;
        self.pass_watermarks(Duration::ZERO)
    }

    /// Pipes records one after the other.
    pub fn pipe_all<K: HasSerde, V: HasSerde>(
        &mut self,
        topic: &str,
        records: impl IntoIterator<Item = TestRecord<K, V>>,
    ) -> Result<(), TaskError> {
        for record in records {
            self.pipe(topic, record)?;
        }
        Ok(())
    }

    /// Puts records of changelogs into the stores, as happens when an application starts again.
    pub fn restore(&mut self, records: &[ProducedRecord]) -> Result<(), TaskError> {
        for record in records {
            let raw = record.to_raw(self.now);
            let partition = self.partition_of(&raw, record.partition)?;
            for task in &mut self.tasks {
                if task.id().partition == partition {
                    task.restore(&raw)?;
                }
            }
        }
        Ok(())
    }

    /// Moves the wall clock on. Punctuations act, and inputs without records may become idle.
    pub fn advance_wall_clock(&mut self, by_ms: i64) -> Result<(), TaskError> {
        self.now += by_ms;
        for index in 0..self.tasks.len() {
            self.run(index, Task::punctuate)?;
        }
        self.process()?;

        let elapsed = Duration::from_millis(u64::try_from(by_ms).unwrap_or(0));
        for _ in 0..DRIVER_IDLE_STEPS {
            self.pass_watermarks(elapsed / DRIVER_IDLE_STEPS)?;
        }
        Ok(())
    }

    fn reads(&self, topic: &str) -> bool {
        self.global.reads(topic) || self.tasks.iter().any(|task| task.reads(topic))
    }

    fn check_partition(&self, partition: i32) -> Result<(), TaskError> {
        let count = self.partitions;
        if (0..count).contains(&partition) {
            return Ok(());
        }
        Err(error(
            format!("there is no partition {partition}; the driver has {count}").into(),
        ))
    }

    fn partition_of(&self, record: &RawRecord, chosen: Option<i32>) -> Result<i32, TaskError> {
        // A single partition also takes the records of a partitioner that assumes more.
        if let Some(chosen) = chosen
            && self.partitions > 1
        {
            return self.check_partition(chosen).map(|()| chosen);
        }
        let key = record.key.as_deref();
        Ok(key.map_or(0, |key| partition_for_key(key, self.partitions)))
    }

    fn add(&mut self, mut record: RawRecord, partition: Option<i32>) -> Result<(), TaskError> {
        record.partition = self.partition_of(&record, partition)?;
        let partition = TopicPartition {
            topic: record.topic.clone(),
            partition: record.partition,
        };
        let offset = self.offsets.entry(partition).or_insert(0);
        record.offset = *offset;
        *offset += 1;

        if self.global.reads(&record.topic) {
            self.global.add(record.clone())?;
            while self.global.process(self.now)? {}
            self.global.prepare_commit()?;
        }
        if let Some(watermarks) = &mut self.watermarks {
            watermarks.add_topic(&record.topic, &mut self.tasks);
        }
        let mut tasks = self.tasks.iter_mut();
        let reader =
            tasks.find(|task| task.id().partition == record.partition && task.reads(&record.topic));
        reader.map_or(Ok(()), |task| task.add(record))
    }

    fn process(&mut self) -> Result<(), TaskError> {
        // A record that cannot be read never waits, but may leave a dead letter.
        for index in 0..self.tasks.len() {
            self.collect(index)?;
        }
        while let Some(index) = self.tasks.iter().position(Task::has_records) {
            self.run(index, |task, now| task.process(now).map(drop))?;
        }
        Ok(())
    }

    /// Passes watermarks through all repartition topics, after `elapsed` without a record.
    fn pass_watermarks(&mut self, mut elapsed: Duration) -> Result<(), TaskError> {
        // All topics are drained before each round, so no watermark overtakes a record.
        let mut is_first = true;
        while let Some(watermarks) = &mut self.watermarks {
            let has_moved = watermarks.survey(&mut self.tasks, std::mem::take(&mut elapsed));
            if !std::mem::take(&mut is_first) && !has_moved {
                break;
            }
            for index in 0..self.tasks.len() {
                self.run(index, |task, now| {
                    while !task.settle(now)? {
                        task.prepare_commit()?;
                    }
                    Ok(())
                })?;
            }
            self.process()?;
        }
        Ok(())
    }

    /// Lets a task take one step, and commits it.
    fn run(
        &mut self,
        index: usize,
        step: impl FnOnce(&mut Task, i64) -> Result<(), TaskError>,
    ) -> Result<(), TaskError> {
        let task = &mut self.tasks[index];
        let committed = step(task, self.now).and_then(|()| task.prepare_commit());
        // The test can still read what was sent before an error.
        self.collect(index)?;
        committed
    }

    /// Keeps what a task has sent, and adds what the topology itself reads to its queues.
    fn collect(&mut self, index: usize) -> Result<(), TaskError> {
        let outputs = self.tasks[index].take_outputs();
        for output in outputs.iter() {
            let record = ProducedRecord::new(&output, self.partitions);
            if self.reads(&record.topic) {
                self.add(record.to_raw(self.now), record.partition)?;
            }
            self.produced.push(record);
        }
        self.tasks[index].reuse(outputs);
        Ok(())
    }

    /// Takes the records that were sent to a topic since the last call.
    pub fn read<K: HasSerde, V: HasSerde>(
        &mut self,
        topic: &str,
    ) -> Result<Vec<TestRecord<K, V>>, crate::SerdeError> {
        let (wanted, others) = std::mem::take(&mut self.produced)
            .into_iter()
            .partition(|record| record.topic == topic);
        self.produced = others;
        let wanted: Vec<ProducedRecord> = wanted;
        wanted.iter().map(TestRecord::read).collect()
    }

    /// Takes all records that were sent, to internal topics too, in order.
    pub fn take_produced(&mut self) -> Vec<ProducedRecord> {
        std::mem::take(&mut self.produced)
    }

    /// Returns the number of records that operators dropped.
    pub fn dropped_records(&self) -> u64 {
        let tasks = self.tasks.iter().chain([&self.global]);
        tasks.map(Task::dropped_records).sum()
    }

    /// Chooses the partition whose stores the other methods open. Initially it is partition 0.
    pub fn select_partition(&mut self, partition: i32) -> Result<(), TaskError> {
        self.check_partition(partition)?;
        self.selected_partition = partition;
        Ok(())
    }

    fn selected_tasks(&self) -> impl Iterator<Item = &Task> {
        self.tasks
            .iter()
            .filter(|task| task.id().partition == self.selected_partition)
    }

    fn context(&self, store: &str) -> ProcessorContext<'_, (), ()> {
        let owns = |task: &&Task| task.graph.stores.iter().any(|slot| slot.spec.name == store);
        // Every task has the global stores.
        let graph = &self
            .selected_tasks()
            .find(owns)
            .unwrap_or(&self.tasks[0])
            .graph;
        ProcessorContext::new(Context {
            graph,
            node: Context::OUTSIDE,
            timestamp: self.now,
            headers: Headers::NONE,
        })
    }

    /// Opens a key-value store.
    pub fn key_value_store<K: 'static, V: 'static>(
        &self,
        name: &str,
    ) -> Result<KeyValueStore<'_, K, V>, OperatorError> {
        self.context(name).key_value_store(name)
    }

    /// Opens a versioned store.
    pub fn versioned_store<K: 'static, V: 'static>(
        &self,
        name: &str,
    ) -> Result<VersionedStore<'_, K, V>, OperatorError> {
        self.context(name).versioned_store(name)
    }

    /// Opens a window store.
    pub fn window_store<K: 'static, V: 'static>(
        &self,
        name: &str,
    ) -> Result<WindowStore<'_, K, V>, OperatorError> {
        self.context(name).window_store(name)
    }

    /// Opens a session store.
    pub fn session_store<K: 'static, V: 'static>(
        &self,
        name: &str,
    ) -> Result<SessionStore<'_, K, V>, OperatorError> {
        self.context(name).session_store(name)
    }

    /// Returns the names of all stores, in order.
    pub fn store_names(&self) -> Vec<&str> {
        let own = self.selected_tasks().flat_map(|task| &task.graph.stores);
        let stores = own.chain(&self.global.graph.global_stores);
        let mut names: Vec<_> = stores.map(|store| store.spec.name()).collect();
        names.sort_unstable();
        names
    }

    /// Returns all entries of a store of any kind, in bytes.
    pub fn store_entries(&self, name: &str) -> Result<Vec<StoreEntry>, OperatorError> {
        self.context(name).entries(name)
    }
}

/// Returns an error in the use of the driver.
fn error(cause: BoxError) -> TaskError {
    let first = TaskId {
        subtopology: 0,
        partition: 0,
    };
    TaskError {
        task: first.to_string(),
        node: None,
        origin: None,
        cause,
    }
}
