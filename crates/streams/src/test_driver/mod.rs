//! Runs a topology without a broker, for tests.

mod mock;
mod records;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

pub use self::mock::MockProcessorContext;
pub use self::records::{ProducedRecord, TestRecord};
use crate::config::StreamsConfig;
use crate::error::{BoxError, OperatorError, TaskError};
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
/// The driver has one task for the whole topology and one partition of each topic. Time stands
/// still unless it is moved.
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
    task: Task,
    global: Task,
    now: i64,
    offsets: BTreeMap<String, i64>,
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
        let config = Arc::new(config.for_tests());
        let stores: Vec<Rc<StoreSlot>> = topology.make_global_stores(&config);
        let global = TaskGraph::new(TaskId::GLOBAL, &config, &[], &stores, now);
        let global = topology.make_task(&topology.global_members(), global)?;

        let members: Vec<_> = topology
            .subtopologies()
            .into_iter()
            .flat_map(|(_, members)| members)
            .collect();
        let id = TaskId {
            subtopology: 0,
            partition: 0,
        };
        let own = topology.make_stores(&members, &config);
        let task = topology.make_task(&members, TaskGraph::new(id, &config, &own, &stores, now))?;

        Ok(Self {
            task,
            global,
            now,
            offsets: BTreeMap::new(),
            produced: Vec::new(),
        })
    }

    /// Gives a record to the topology and processes all that comes of it.
    pub fn pipe<K: HasSerde, V: HasSerde>(
        &mut self,
        topic: &str,
        record: TestRecord<K, V>,
    ) -> Result<(), TaskError> {
        if !self.task.reads(topic) && !self.global.reads(topic) {
            return Err(self.error(format!("the topology does not read topic {topic}").into()));
        }
        let raw = record
            .to_raw(topic)
            .map_err(|error| self.error(Box::new(error)))?;
        self.add(raw)?;
        self.process()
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
            self.task.restore(&record.to_raw(self.now))?;
        }
        Ok(())
    }

    fn error(&self, cause: BoxError) -> TaskError {
        TaskError {
            task: self.task.id().to_string(),
            node: None,
            origin: None,
            cause,
        }
    }

    /// Moves the wall clock on, and lets punctuations act.
    pub fn advance_wall_clock(&mut self, by_ms: i64) -> Result<(), TaskError> {
        self.now += by_ms;
        self.task.punctuate(self.now)?;
        let committed = self.task.prepare_commit();
        self.collect()?;
        committed?;
        self.process()
    }

    fn add(&mut self, mut record: RawRecord) -> Result<(), TaskError> {
        let offset = self.offsets.entry(record.topic.to_string()).or_insert(0);
        record.offset = *offset;
        *offset += 1;

        if self.global.reads(&record.topic) {
            self.global.add(record.clone())?;
            while self.global.process(self.now)? {}
            self.global.prepare_commit()?;
        }
        if self.task.reads(&record.topic) {
            self.task.add(record)
        } else {
            Ok(())
        }
    }

    fn process(&mut self) -> Result<(), TaskError> {
        // A record that cannot be read never waits, but may leave a dead letter.
        self.collect()?;
        while self.task.has_records() {
            let processed = self.task.process(self.now);
            let committed = processed.and_then(|_| self.task.prepare_commit());
            // The test can still read what was sent before an error.
            self.collect()?;
            committed?;
        }
        Ok(())
    }

    /// Keeps what was sent, and adds what the topology itself reads to its queues.
    fn collect(&mut self) -> Result<(), TaskError> {
        let outputs = self.task.take_outputs();
        for output in outputs.iter() {
            let record = ProducedRecord::new(&output);
            if self.task.reads(&record.topic) || self.global.reads(&record.topic) {
                self.add(record.to_raw(self.now))?;
            }
            self.produced.push(record);
        }
        self.task.reuse(outputs);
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
        self.task.dropped_records() + self.global.dropped_records()
    }

    fn context(&self) -> ProcessorContext<'_, (), ()> {
        let graph = &self.task.graph;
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
        self.context().key_value_store(name)
    }

    /// Opens a versioned store.
    pub fn versioned_store<K: 'static, V: 'static>(
        &self,
        name: &str,
    ) -> Result<VersionedStore<'_, K, V>, OperatorError> {
        self.context().versioned_store(name)
    }

    /// Opens a window store.
    pub fn window_store<K: 'static, V: 'static>(
        &self,
        name: &str,
    ) -> Result<WindowStore<'_, K, V>, OperatorError> {
        self.context().window_store(name)
    }

    /// Opens a session store.
    pub fn session_store<K: 'static, V: 'static>(
        &self,
        name: &str,
    ) -> Result<SessionStore<'_, K, V>, OperatorError> {
        self.context().session_store(name)
    }

    /// Returns the names of all stores, in order.
    pub fn store_names(&self) -> Vec<&str> {
        let graph = &self.task.graph;
        let stores = graph.stores.iter().chain(&graph.global_stores);
        let mut names: Vec<_> = stores.map(|store| store.spec.name()).collect();
        names.sort_unstable();
        names
    }

    /// Returns all entries of a store of any kind, in bytes.
    pub fn store_entries(&self, name: &str) -> Result<Vec<StoreEntry>, OperatorError> {
        self.context().entries(name)
    }
}
