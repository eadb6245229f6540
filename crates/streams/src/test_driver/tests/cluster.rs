//! The tasks of a topology on several partitions, with all delays, commits and restarts drawn from a seed.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::partition_for_key;
use klamm_random::Random;

use crate::config::StreamsConfig;
use crate::task::{RawRecord, Task, TaskGraph, TaskId};
use crate::topology::Topology;

const PARTITIONS: i32 = 2;

/// A topic and the number of a partition.
type Partition = (Arc<str>, i32);

pub(super) struct Cluster {
    topology: Topology,
    config: Arc<StreamsConfig>,
    tasks: BTreeMap<TaskId, Task>,
    logs: BTreeMap<Partition, Log>,
}

#[derive(Default)]
struct Log {
    records: Vec<RawRecord>,
    /// The number of records that its task has processed.
    processed: usize,
}

impl Cluster {
    pub(super) fn new(topology: Topology, config: StreamsConfig) -> Self {
        let config = Arc::new(config.for_tests());
        let mut cluster = Self {
            topology,
            config,
            tasks: BTreeMap::new(),
            logs: BTreeMap::new(),
        };
        for subtopology in 0..cluster.topology.subtopologies().len() as i32 {
            (0..PARTITIONS).for_each(|partition| {
                cluster.start(TaskId {
                    subtopology,
                    partition,
                })
            });
        }
        cluster
    }

    /// Starts a task with the stores that its changelogs give.
    fn start(&mut self, id: TaskId) {
        let (_, members) = self
            .topology
            .subtopologies()
            .into_iter()
            .nth(id.subtopology as usize)
            .unwrap();
        let stores = self.topology.make_stores(&members, &self.config);
        for store in &stores {
            let changelog = store
                .changelog
                .clone()
                .and_then(|topic| self.logs.get(&(topic, id.partition)));
            for record in changelog.into_iter().flat_map(|log| &log.records) {
                let key = record.key.as_deref().unwrap();
                store
                    .restore(
                        key,
                        record.value.as_deref(),
                        record.timestamp,
                        &record.headers,
                    )
                    .unwrap();
            }
        }
        let mut graph = TaskGraph::new(id, &self.config, &stores, &[], 0);
        let topics = self.topology.internal_topics.keys();
        let counts =
            topics.map(|topic| (self.topology.full_topic(topic, &self.config), PARTITIONS));
        graph.partition_counts = Some(Arc::new(counts.collect()));
        self.tasks
            .insert(id, self.topology.make_task(&members, graph).unwrap());
    }

    /// Appends a record to the partition of its key, unless one is given.
    pub(super) fn append(&mut self, mut record: RawRecord, partition: Option<i32>) {
        let by_key = || partition_for_key(record.key.as_deref().unwrap_or_default(), PARTITIONS);
        record.partition = partition.unwrap_or_else(by_key);
        let log = self
            .logs
            .entry((record.topic.clone(), record.partition))
            .or_default();
        record.offset = log.records.len() as i64;
        log.records.push(record);
    }

    /// Lets one thing happen: a task processes some records of one partition, commits, or restarts.
    pub(super) fn step(&mut self, random: &mut Random) {
        let id = *random.pick(&Vec::from_iter(self.tasks.keys().copied()));
        match random.below(20) {
            0 => {
                self.commit(id);
                self.start(id);
            }
            1..=4 => self.commit(id),
            _ => {
                let waiting = self.waiting();
                if !waiting.is_empty() {
                    let (id, partition) = random.pick(&waiting);
                    (0..=random.below(3)).for_each(|_| self.process(*id, partition));
                }
            }
        }
    }

    /// Goes on until every record is processed and every cache is empty.
    pub(super) fn settle(&mut self, random: &mut Random) {
        loop {
            while !self.waiting().is_empty() {
                self.step(random);
            }
            Vec::from_iter(self.tasks.keys().copied())
                .into_iter()
                .for_each(|id| self.commit(id));
            if self.waiting().is_empty() {
                return;
            }
        }
    }

    /// Returns the records of a topic, partition by partition.
    pub(super) fn records(&self, topic: &str) -> impl Iterator<Item = &RawRecord> {
        (0..PARTITIONS)
            .filter_map(move |number| self.logs.get(&(topic.into(), number)))
            .flat_map(|log| &log.records)
    }

    /// Returns the partitions with unprocessed records, each with the task that reads it.
    fn waiting(&self) -> Vec<(TaskId, Partition)> {
        let behind = self
            .logs
            .iter()
            .filter(|(_, log)| log.processed < log.records.len());
        let with_reader = |(partition, _): (&Partition, _)| {
            let (topic, number) = partition;
            let (id, _) = self
                .tasks
                .iter()
                .find(|(id, task)| id.partition == *number && task.reads(topic))?;
            Some((*id, partition.clone()))
        };
        behind.filter_map(with_reader).collect()
    }

    fn process(&mut self, id: TaskId, partition: &Partition) {
        let (task, log) = (
            self.tasks.get_mut(&id).unwrap(),
            self.logs.get_mut(partition).unwrap(),
        );
        let Some(record) = log.records.get(log.processed) else {
            return;
        };
        log.processed += 1;
        task.add(record.clone()).unwrap();
        task.process(0).unwrap();
        self.send(id);
    }

    fn commit(&mut self, id: TaskId) {
        self.tasks.get_mut(&id).unwrap().prepare_commit().unwrap();
        self.send(id);
    }

    fn send(&mut self, id: TaskId) {
        let outputs = self.tasks.get_mut(&id).unwrap().take_outputs();
        for output in outputs.iter() {
            let record = crate::ProducedRecord::new(&output, PARTITIONS);
            self.append(record.to_raw(0), record.partition);
        }
    }
}
