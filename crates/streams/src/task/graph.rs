//! The running operators of a task, their stores, and what they have in common.
//!
//! Operators call each other through here, on one thread and one stack. Everything that they share
//! is a cell, and no cell is borrowed while another operator runs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use super::call_overlap::CallOverlap;
use super::clock::{Clock, NO_TIME, Timing};
use super::context::Context;
use super::drop_warnings::DropWarnings;
use super::failure::{self, FailedStep};
use super::flow::Flow;
use super::join_clock::JoinClock;
use super::key_schemas::KeySchemas;
use super::node::Node;
use super::notes::{NameHash, Unfinished};
use super::output::{Output, Outputs, Partitioning};
use super::pulse::Pulse;
use super::punctuation::Punctuations;
use crate::config::StreamsConfig;
use crate::error::{BoxError, OperatorError, ProcessError, ProcessResult, RecordOrigin, TaskError};
use crate::limits::OUTPUTS_PER_RUN;
use crate::record::Headers;
use crate::task::state::{Blob, StoreSlot};
use crate::task_id::TaskId;

/// An operator and its place in the graph.
pub(crate) struct NodeSlot {
    pub name: String,
    pub children: Vec<usize>,
    /// The child that gets only the records which come too late. It is not among `children`.
    pub late_child: Option<usize>,
    /// `None` if no window behind a repartition topic depends on its time.
    pub clock: Option<Clock>,
    /// Whether records reach it through a repartition topic, and so in no order of time.
    pub is_behind_repartition: bool,
    /// Names of the stores that it may use.
    pub stores: Vec<String>,
    /// Whether its errors go to the processing error handler; those of sinks go to their parent's.
    pub handles_errors: bool,
    /// Records that it got.
    pub processed: Cell<u64>,
    pub node: RefCell<Box<dyn Node>>,
}

/// The record that is being processed, as it was read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Source {
    /// `None` below a punctuator.
    pub topic: Option<Arc<str>>,
    pub partition: i32,
    pub offset: i64,
    pub key: Option<Blob>,
    pub value: Option<Blob>,
}

impl Source {
    /// Returns the source that punctuators see, which names no record.
    pub(crate) fn none() -> Self {
        Self {
            partition: -1,
            offset: -1,
            ..Self::default()
        }
    }

    pub(crate) fn origin(&self) -> Option<RecordOrigin> {
        let topic = self.topic.as_ref()?.to_string();
        Some(RecordOrigin {
            topic,
            partition: self.partition,
            offset: self.offset,
        })
    }
}

pub(crate) struct TaskGraph {
    pub id: TaskId,
    pub config: Arc<StreamsConfig>,
    pub nodes: Vec<NodeSlot>,
    pub stores: Vec<Rc<StoreSlot>>,
    pub global_stores: Vec<Rc<StoreSlot>>,
    /// The full name of each repartition topic, by its name in the topology.
    pub internal_topics: BTreeMap<String, Arc<str>>,
    pub outputs: RefCell<Outputs>,
    pub source: RefCell<Source>,
    pub punctuations: RefCell<Punctuations>,
    /// The highest timestamp of all records; −1 before the first.
    pub stream_time: Cell<i64>,
    pub wall_clock: Cell<i64>,
    pub dropped: Cell<u64>,
    /// The records behind a repartition topic that were joined with a row from their future.
    pub newer_row_joins: Cell<u64>,
    /// The input records that were too far in the future to advance the watermark.
    pub future_records: Cell<u64>,
    /// The records that were late only because their window was closed eagerly.
    pub eager_late_records: Cell<u64>,
    pub(super) drop_warnings: RefCell<DropWarnings>,
    pub key_schemas: RefCell<KeySchemas>,
    /// A processor has asked for a commit. The thread makes it between two records.
    pub commit_requested: Cell<bool>,
    /// A run ends when its outputs have this many bytes, which keeps the transaction small enough
    /// to be sent in time.
    pub output_bytes_max: usize,
    /// What the two sides of each stream-stream join share, by the join's name.
    pub join_clocks: RefCell<BTreeMap<String, Rc<JoinClock>>>,
    /// The close time up to which the final results of each store were sent; committed with the offsets.
    pub emitted: RefCell<BTreeMap<String, i64>>,
    /// Partition counts of the cluster's topics; `None` in the test driver.
    pub partition_counts: Option<Arc<BTreeMap<String, i32>>>,
    /// The partition count of every topic in the test driver.
    pub driver_partitions: i32,
    pub punctuated: Cell<u64>,
    /// Async operators that have all their calls in flight. A further record would block the whole thread.
    pub full_operators: Cell<usize>,
    /// The least overlap that any of its async operators allows.
    pub call_overlap: Cell<CallOverlap>,
    pub calls_in_flight: Cell<usize>,
    pub calls_ended: Cell<u64>,
    /// The lowest limit of calls in flight; `None` if the task has no async operator.
    pub calls_max: Cell<Option<usize>>,
    /// Whether operators may stop in a burst. The caller then has to tick until they have finished.
    pub may_pause: bool,
    /// Whether an operator has stopped in a burst since the last tick began.
    pub has_paused: Cell<bool>,
    /// The places at which paused operators with a store have stopped; committed with the offsets.
    pub unfinished: RefCell<BTreeMap<NameHash, Unfinished>>,
    /// The operator whose punctuator is being called.
    pub punctuating: Cell<Option<usize>>,
    /// Whether that punctuator wants to go on later.
    pub repeats_punctuation: Cell<bool>,
    pub timing: Timing,
    pub pulse: Arc<Pulse>,
}

impl TaskGraph {
    /// A graph that has stores, but no operators yet. It never pauses and has no limit on its outputs, unless a
    /// stream thread sets those fields.
    pub(crate) fn new(
        id: TaskId,
        config: &Arc<StreamsConfig>,
        stores: &[Rc<StoreSlot>],
        global_stores: &[Rc<StoreSlot>],
        now: i64,
    ) -> Self {
        Self {
            id,
            config: config.clone(),
            nodes: Vec::new(),
            stores: stores.to_vec(),
            global_stores: global_stores.to_vec(),
            internal_topics: BTreeMap::new(),
            outputs: RefCell::default(),
            source: RefCell::new(Source::none()),
            punctuations: RefCell::default(),
            stream_time: Cell::new(NO_TIME),
            wall_clock: Cell::new(now),
            dropped: Cell::new(0),
            newer_row_joins: Cell::new(0),
            future_records: Cell::new(0),
            eager_late_records: Cell::new(0),
            drop_warnings: RefCell::default(),
            key_schemas: RefCell::default(),
            commit_requested: Cell::new(false),
            output_bytes_max: usize::MAX,
            join_clocks: RefCell::default(),
            emitted: RefCell::default(),
            partition_counts: None,
            driver_partitions: 1,
            punctuated: Cell::new(0),
            full_operators: Cell::new(0),
            call_overlap: Cell::new(CallOverlap::Free),
            calls_in_flight: Cell::new(0),
            calls_ended: Cell::new(0),
            calls_max: Cell::new(None),
            may_pause: false,
            has_paused: Cell::new(false),
            unfinished: RefCell::default(),
            punctuating: Cell::new(None),
            repeats_punctuation: Cell::new(false),
            timing: Timing::default(),
            pulse: Arc::default(),
        }
    }

    pub(crate) fn partition_count(&self, topic: &str) -> Result<i32, OperatorError> {
        let count = self
            .partition_counts
            .as_ref()
            .map_or(Some(&self.driver_partitions), |counts| counts.get(topic));
        count
            .copied()
            .ok_or_else(|| OperatorError::UnknownSinkTopic(topic.to_owned()))
    }

    /// Takes the schema prefix of a key that a source has read, and warns if its partners have another.
    pub(super) fn note_key_schema(&self, source: usize, topic: &str, prefix: &[u8]) {
        if self.partition_count(topic) == Ok(1) {
            return;
        }
        if let Some(other) =
            self.key_schemas
                .borrow_mut()
                .note(source, topic, prefix, self.wall_clock.get())
        {
            tracing::warn!(
                task = %self.id,
                "keys in {topic} use a different schema from earlier keys in {other}, so equal keys may be on \
                 different partitions, and joins and aggregates miss records; add `repartition` after each such \
                 input"
            );
        }
    }

    pub(crate) fn is_output_full(&self) -> bool {
        self.outputs.borrow().size() >= self.output_bytes_max
    }

    /// Returns whether an operator that has many records to forward should pause.
    pub(crate) fn is_congested(&self) -> bool {
        self.awaits_calls()
            || (self.may_pause
                && (self.outputs.borrow().len() >= OUTPUTS_PER_RUN || self.is_output_full()))
    }

    /// Returns whether an async operator is full, and operators should pause for it.
    pub(crate) fn awaits_calls(&self) -> bool {
        self.may_pause && self.full_operators.get() > 0
    }

    pub(crate) fn context<'t>(
        &'t self,
        node: usize,
        timestamp: i64,
        headers: &'t Headers,
    ) -> Context<'t> {
        Context {
            graph: self,
            node,
            timestamp,
            headers,
        }
    }

    /// Lets an operator process a record. An error that it does not handle itself goes to the error
    /// handler, with this operator's name on it; if the handler resumes, the operators above go on.
    pub(crate) fn process(&self, node: usize, flow: Flow<'_>) -> ProcessResult {
        let context = self.context(node, flow.timestamp, flow.headers);
        let slot = &self.nodes[node];
        slot.processed.update(|count| count + 1);
        let result = slot.node.borrow_mut().process(&context, flow);
        match result {
            Err(error) if slot.handles_errors => {
                failure::handle(&context, FailedStep::Record(flow), error)
            }
            result => result,
        }
    }

    /// Returns whether an operator downstream of this one is on the call stack.
    pub(crate) fn has_running_descendant(&self, node: usize) -> bool {
        let mut is_seen = vec![false; self.nodes.len()];
        let mut pending = vec![node];
        while let Some(parent) = pending.pop() {
            let slot = &self.nodes[parent];
            for &child in slot.children.iter().chain(&slot.late_child) {
                // An operator's own cell is borrowed for as long as it runs.
                if self.nodes[child].node.try_borrow_mut().is_err() {
                    return true;
                }
                if !std::mem::replace(&mut is_seen[child], true) {
                    pending.push(child);
                }
            }
        }
        false
    }

    /// Returns an error that ends the task without a handler being asked.
    pub(crate) fn fatal(&self, node: usize, source: Source, cause: BoxError) -> ProcessError {
        ProcessError::fatal(TaskError {
            task: self.id.to_string(),
            node: self.nodes.get(node).map(|slot| slot.name.clone()),
            origin: source.origin(),
            cause,
        })
    }

    /// Lets an operator handle a punctuation.
    pub(crate) fn punctuate(&self, node: usize, id: u64, timestamp: i64) -> ProcessResult {
        // A punctuation has no input record, so its errors must not name the last one.
        self.source.replace(Source::none());
        self.punctuated.update(|count| count + 1);
        let context = self.context(node, timestamp, Headers::NONE);
        self.punctuating.set(Some(node));
        let result = self.nodes[node]
            .node
            .borrow_mut()
            .punctuate(&context, id, timestamp);
        self.punctuating.set(None);
        result.or_else(|error| failure::handle(&context, FailedStep::Punctuation, error))
    }

    /// Writes all changes that stores hold back, in the order of the stores, until one pauses.
    pub(crate) fn flush_stores(&self) -> ProcessResult {
        for store in &self.stores {
            store.flush(self)?;
            if store.is_flushing() {
                break;
            }
        }
        Ok(())
    }

    /// Sends a record.
    pub(crate) fn send(&self, output: Output<'_>) {
        self.outputs.borrow_mut().push(output, None);
    }

    /// Sends a record to a changelog, to the partition of this task.
    pub(crate) fn log(
        &self,
        topic: &Arc<str>,
        key: &[u8],
        value: Option<&[u8]>,
        timestamp: Option<i64>,
        headers: &Headers,
    ) {
        let partitioning = &Partitioning::Exact(self.id.partition);
        self.send(Output {
            topic,
            partitioning,
            key: Some(key),
            value,
            timestamp,
            headers,
        });
    }

    /// Returns a topic's full name: internal ones start with the application's id.
    pub(crate) fn full_topic(&self, topic: &str) -> Arc<str> {
        let internal = self.internal_topics.get(topic);
        internal.map_or_else(|| topic.into(), Arc::clone)
    }
}
