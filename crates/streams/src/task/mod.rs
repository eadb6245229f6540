//! A task: one sub-topology for one partition, as a machine without input or output of its own.
//!
//! The caller adds records, passes the time, and takes what is to be sent:
//!
//! - [`Task::add`], then [`Task::process`] once for each record;
//! - [`Task::punctuate`] with the time of the wall clock;
//! - [`Task::tick`] from time to time, and before any further record if an operator has paused;
//! - [`Task::settle`] flushes what caches hold back. What [`Task::take_outputs`] returns then must
//!   be stored before the input's offsets are committed.

mod call_overlap;
mod clock;
mod context;
mod drop_warnings;
mod failure;
mod flow;
mod graph;
mod heads;
mod join_clock;
mod key_schemas;
mod node;
mod notes;
mod output;
mod progress;
mod pulse;
mod punctuation;
mod sink;
mod source;
pub(crate) mod state;
mod steps;
mod watermark;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

pub(crate) use self::call_overlap::CallOverlap;
pub(crate) use self::clock::{Clock, ClockSpec, NO_TIME};
pub(crate) use self::context::Context;
pub(crate) use self::failure::SERIALIZATION_EXCEPTION;
pub(crate) use self::flow::Flow;
pub(crate) use self::graph::{NodeSlot, Source, TaskGraph};
use self::heads::Heads;
pub(crate) use self::join_clock::JoinClock;
pub(crate) use self::node::{InterceptedNode, Node, Stateless, Supplier, stateless};
pub(crate) use self::notes::{
    InputTime, Mark, NameHash, Notes, OffsetRange, RowFormat, StoreDescription, SubsetTimes,
    Unfinished, WaitingMarks,
};
pub(crate) use self::output::Cause;
pub(crate) use self::output::{Output, Outputs, Partitioning};
pub(crate) use self::progress::Progress;
pub(crate) use self::pulse::{Activity, Pulse};
pub use self::punctuation::{PunctuationId, PunctuationType};
pub(crate) use self::sink::{FlowWriter, SinkNode, ValueWriter};
pub use self::sink::{MulticastFn, PartitionFn, SinkTopic, TopicFn};
pub(crate) use self::source::{EventTime, Queue, QueueTime, RawRecord, Reader, TypedReader};
pub use self::source::{TimestampExtractor, TimestampFn};
pub(crate) use self::watermark::{InputSummary, Lane, PipelineId, Watermark};
use crate::error::{BoxError, ErrorOrigin, ProcessError, TaskError};
use crate::limits::OUTPUTS_PER_RUN;
use crate::record::Headers;
use crate::task::state::StoreSlot;
pub(crate) use crate::task_id::TaskId;

/// A topic's partition that a source of the task reads.
pub(crate) struct Input {
    pub node: usize,
    pub queue: Box<dyn Queue>,
}

/// Stands for the operator of an error that no operator has caused, such as one in a store.
const NO_NODE: usize = usize::MAX;

/// The operators, stores and input queues of one task. The module's head says how it is driven.
pub(crate) struct Task {
    pub(crate) graph: TaskGraph,
    /// Each source's index in the graph, its topics, and the reader that makes its queues.
    readers: Vec<(usize, SourceTopics, Arc<dyn Reader>)>,
    /// The index in `queues` of each topic and partition.
    inputs: BTreeMap<(Arc<str>, i32), usize>,
    /// The queues. The list only grows, so callers may keep an index.
    queues: Vec<Input>,
    /// Between two calls, each queue with a readable record is in here exactly once.
    heads: Heads,
    /// The source of the record that was processed last.
    last_source: usize,
    /// The punctuation that has paused, and is called again by the next tick.
    paused_call: Option<steps::Call>,
    /// The sum over all records of how far each was behind stream time.
    pub(crate) lateness_ms: f64,
    /// The sum of how far each was behind the wall clock.
    pub(crate) age_ms: f64,
}

/// Which topics a source reads, by full name.
pub(crate) type SourceTopics = Arc<dyn Fn(&str) -> bool + Send + Sync>;

impl Task {
    pub(crate) fn new(
        graph: TaskGraph,
        readers: Vec<(usize, SourceTopics, Arc<dyn Reader>)>,
    ) -> Result<Self, TaskError> {
        let task = Self {
            graph,
            readers,
            inputs: BTreeMap::new(),
            queues: Vec::new(),
            heads: Heads::default(),
            last_source: NO_NODE,
            paused_call: None,
            lateness_ms: 0.0,
            age_ms: 0.0,
        };

        for node in 0..task.graph.nodes.len() {
            let context = task.graph.context(node, 0, Headers::NONE);
            let result = task.graph.nodes[node].node.borrow_mut().init(&context);
            result.map_err(|error| task.error(node, error))?;
        }
        Ok(task)
    }

    fn error(&self, node: usize, error: ProcessError) -> TaskError {
        match error.into_raised() {
            ErrorOrigin::Fatal(error) => error,
            ErrorOrigin::Here(_, cause) => TaskError {
                task: self.graph.id.to_string(),
                node: self.graph.nodes.get(node).map(|slot| slot.name.clone()),
                origin: self.graph.source.borrow().origin(),
                cause,
            },
        }
    }

    /// The task's id.
    pub(crate) fn id(&self) -> TaskId {
        self.graph.id
    }

    /// Whether a source of this task reads the topic.
    pub(crate) fn reads(&self, topic: &str) -> bool {
        self.readers.iter().any(|(_, topics, _)| topics(topic))
    }

    /// Adds a record to its partition's queue.
    pub(crate) fn add(&mut self, record: RawRecord) -> Result<(), TaskError> {
        match self.queue_of(&record.topic, record.partition) {
            Some(queue) => self.add_to(queue, record),
            None => Ok(()),
        }
    }

    /// Returns the number of a partition's queue; `None` if no source reads the topic.
    pub(crate) fn queue_of(&mut self, topic: &Arc<str>, partition: i32) -> Option<usize> {
        let partition = (topic.clone(), partition);
        if let Some(queue) = self.inputs.get(&partition) {
            return Some(*queue);
        }

        let (node, _, reader) = self.readers.iter().find(|(_, topics, _)| topics(topic))?;
        self.queues.push(Input {
            node: *node,
            queue: reader.queue(),
        });
        self.inputs.insert(partition, self.queues.len() - 1);
        Some(self.queues.len() - 1)
    }

    pub(crate) fn add_to(&mut self, queue: usize, record: RawRecord) -> Result<(), TaskError> {
        self.queues[queue].queue.push(record);
        if self.heads.contains(queue) {
            Ok(())
        } else {
            self.rank(queue)
        }
    }

    pub(crate) fn queue(&self, queue: usize) -> &dyn Queue {
        &*self.queues[queue].queue
    }

    /// Returns the number of queues in which records wait.
    pub(crate) fn filled_queues(&self) -> usize {
        self.heads.len()
    }

    /// Returns the queue whose record is processed next, and that record's timestamp.
    pub(crate) fn next_record(&self) -> Option<(usize, i64)> {
        self.heads.peek()
    }

    /// Returns the source that reads a queue.
    pub(crate) fn source_of(&self, queue: usize) -> usize {
        self.queues[queue].node
    }

    /// Returns whether the next record would overtake an async call that it has to wait for.
    pub(crate) fn next_awaits_calls(&self) -> bool {
        self.has_calls()
            && self.next_record().is_some_and(|(queue, _)| {
                let has_other_source = self.source_of(queue) != self.last_source;
                self.graph.call_overlap.get().waits(has_other_source)
            })
    }

    /// Returns the notes that are the same for all inputs of the task.
    pub(crate) fn notes(&self) -> Notes {
        // Final results are looked for only from time to time, so a watermark may be ahead of them.
        let emitted = self.graph.emitted.borrow();
        let kept = |store: &Rc<StoreSlot>| {
            let has_sent_none =
                store.spec.emits_closed && !emitted.contains_key(&store.stored_name);
            let time = if has_sent_none {
                NO_TIME
            } else {
                store.watermark()
            };
            (store.watermark() < i64::MAX).then_some(time)
        };

        Notes {
            kept: self.graph.stores.iter().filter_map(kept).min(),
            unfinished: self.graph.unfinished.borrow().clone(),
            ..self.graph.clock_notes()
        }
    }

    /// Returns the metadata to commit with a queue's offset.
    pub(crate) fn progress(&self, queue: usize, notes: Notes) -> String {
        Progress {
            partition_time: self.queue(queue).partition_time(),
            emitted: self.graph.emitted.borrow().clone(),
            notes: Some(notes),
        }
        .encode()
    }

    /// Continues from committed metadata, so that stream time does not go back and no final result is sent
    /// twice.
    pub(crate) fn resume(&mut self, queue: usize, progress: &Progress) {
        self.queues[queue].queue.resume(progress.partition_time);
        self.graph
            .stream_time
            .update(|time| time.max(progress.partition_time));

        // The task's inputs may have been committed at different times, so the furthest one counts.
        for (store, time) in &progress.emitted {
            let emitted = self.graph.emitted.get_mut();
            let known = emitted.entry(store.clone()).or_insert(*time);
            *known = (*time).max(*known);
        }

        let Some(notes) = &progress.notes else { return };
        self.graph.resume_clocks(notes);
        for (store, place) in &notes.unfinished {
            let unfinished = self.graph.unfinished.get_mut();
            let known = unfinished.entry(*store).or_insert(*place);
            if (place.time, place.sent) > (known.time, known.sent) {
                *known = *place;
            }
        }
    }

    /// Asks the production error handler about a record that could not be sent.
    pub(crate) fn production_failed(&self, cause: Cause, error: BoxError) -> Result<(), TaskError> {
        self.graph.source.replace(cause.source);
        let context = self
            .graph
            .context(cause.node, cause.timestamp, &cause.headers);
        let handler = self.graph.config.production_handler();
        let asked = failure::ask(
            &context,
            &*handler,
            (None, None),
            "org.apache.kafka.common.KafkaException",
            error,
        );
        asked.map_err(|error| self.error(cause.node, error))
    }

    /// Deserializes a queue's first record, and puts the queue into `heads` by its timestamp.
    fn rank(&mut self, queue: usize) -> Result<(), TaskError> {
        let Input { node, queue: input } = &mut self.queues[queue];
        let head = input.head(&self.graph, *node);
        let node = *node;
        if let Some(timestamp) = head.map_err(|error| self.error(node, error))? {
            self.heads.push(timestamp, queue);
        }
        Ok(())
    }

    /// Puts a changelog record into its store.
    pub(crate) fn restore(&mut self, record: &RawRecord) -> Result<(), TaskError> {
        let stores = &self.graph.stores;
        let is_restored =
            |store: &&Rc<StoreSlot>| store.restored_from.as_ref() == Some(&record.topic);
        let (Some(store), Some(key)) = (stores.iter().find(is_restored), &record.key) else {
            return Ok(());
        };

        let result = store.restore(
            key,
            record.value.as_deref(),
            record.timestamp,
            &record.headers,
        );
        result.map_err(|error| self.error(NO_NODE, error.into()))
    }

    /// Whether records wait.
    pub(crate) fn has_records(&self) -> bool {
        !self.heads.is_empty()
    }

    /// Number of records that wait.
    pub(crate) fn buffered(&self) -> usize {
        self.queues.iter().map(|input| input.queue.len()).sum()
    }

    /// Processes the record with the smallest timestamp, and then the punctuations by stream time
    /// that are due. Returns false if no record waits.
    pub(crate) fn process(&mut self, now: i64) -> Result<bool, TaskError> {
        self.graph.wall_clock.set(now);
        let Some(queue) = self.heads.pop() else {
            return Ok(false);
        };

        let node = self.queues[queue].node;
        let has_other_source = std::mem::replace(&mut self.last_source, node) != node;
        if self.graph.call_overlap.get().waits(has_other_source) {
            while self.finish_calls()? {}
        }

        let input = &mut self.queues[queue].queue;
        // `rank` has read this record already, so the call cannot fail.
        let timestamp = input.head(&self.graph, node).ok().flatten().unwrap_or(-1);
        // Stream time advances before the operators run, since they compare the record with it to
        // find late ones.
        self.graph
            .stream_time
            .set(self.graph.stream_time.get().max(timestamp));
        self.lateness_ms += (self.graph.stream_time.get() - timestamp) as f64;
        self.age_ms += now.saturating_sub(timestamp).max(0) as f64;

        let result = input.process(&self.graph, node);
        result.map_err(|error| self.error(node, error))?;
        self.rank(queue)?;
        self.call(PunctuationType::StreamTime)?;
        Ok(true)
    }

    /// When the next punctuation by wall clock is due.
    pub(crate) fn next_punctuation(&self) -> Option<i64> {
        self.graph.punctuations.borrow().next_wall_clock()
    }

    /// Whether a processor has asked for a commit since the last one.
    pub(crate) fn commit_requested(&self) -> bool {
        self.graph.commit_requested.get()
    }

    /// Takes the records to be sent. Give the buffer back with [`Task::reuse`].
    pub(crate) fn take_outputs(&mut self) -> Outputs {
        self.graph.outputs.take()
    }

    /// Takes a buffer of outputs back, so that its memory is used again.
    pub(crate) fn reuse(&mut self, mut outputs: Outputs) {
        // The buffer of a large cache flush is not worth keeping in every task.
        if self.graph.outputs.borrow().is_empty() && outputs.len() <= 2 * OUTPUTS_PER_RUN {
            outputs.clear();
            self.graph.outputs.replace(outputs);
        }
    }

    /// Number of records that operators dropped.
    pub(crate) fn dropped_records(&self) -> u64 {
        self.graph.dropped.get()
    }

    /// Ends all processors.
    pub(crate) fn close(self) {
        for slot in &self.graph.nodes {
            slot.node.borrow_mut().close();
        }
    }
}

impl Drop for Task {
    /// Breaks the cycle between stores and the operators that listen to them.
    fn drop(&mut self) {
        for store in &self.graph.stores {
            store.forget_listener();
        }
    }
}
