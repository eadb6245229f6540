//! A context for testing one processor without a topology.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::TestRecord;
use crate::config::StreamsConfig;
use crate::processor::{FixedKeyContext, ProcessorContext};
use crate::record::{Headers, Record};
use crate::task::state::{StoreBuilder, StoreSlot};
use crate::task::{
    Context, Flow, Node, NodeSlot, PunctuationId, PunctuationType, Source, Stateless, TaskGraph,
    TaskId,
};

/// The index of the node that stands for the processor.
const PROCESSOR: usize = 0;

type ForwardedRecords<K, V> = Rc<RefCell<Vec<(String, TestRecord<K, V>)>>>;

/// Gives a processor its context in a unit test, and keeps what it forwards and schedules.
///
/// Stores are real and in memory. Nothing happens by itself: the test calls `init`, `process` and `punctuate`.
///
/// ```
/// use klamm_streams::{
///     MockProcessorContext, ProcessResult, Processor, ProcessorContext, Record, StoreBuilder, TestRecord,
/// };
///
/// struct Sum;
///
/// impl Processor<String, i64> for Sum {
///     type Key = String;
///     type Value = i64;
///
///     fn process(&mut self, record: Record<'_, String, i64>, context: &ProcessorContext<'_, String, i64>) -> ProcessResult {
///         let (Some(key), Some(value)) = (record.key, record.value) else { return Ok(()) };
///         let sums = context.key_value_store::<String, i64>("sums")?;
///         let sum = sums.get(key)?.unwrap_or(0) + value;
///         sums.put(key, Some(&sum))?;
///         context.forward(Record { value: Some(&sum), ..record })
///     }
/// }
///
/// let mock = MockProcessorContext::new().with_store(StoreBuilder::key_value::<String, i64>("sums"));
/// for value in [2, 3] {
///     Sum.process(TestRecord::new("a".to_owned(), value, 0).as_record(), &mock.context()).unwrap();
/// }
/// assert_eq!(mock.forwarded()[1].value, Some(5));
/// ```
pub struct MockProcessorContext<K, V> {
    graph: TaskGraph,
    forwarded: ForwardedRecords<K, V>,
}

impl<K: Clone + 'static, V: Clone + 'static> Default for MockProcessorContext<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Clone + 'static, V: Clone + 'static> MockProcessorContext<K, V> {
    /// A context of task `0_0` of the application `test`, with one child and no store.
    pub fn new() -> Self {
        Self::of_task(
            StreamsConfig::new("test", ""),
            TaskId {
                subtopology: 0,
                partition: 0,
            },
        )
    }

    /// A context of this application and task.
    pub fn of_task(config: StreamsConfig, task: TaskId) -> Self {
        let mut graph = TaskGraph::new(task, &Arc::new(config.for_tests()), &[], &[], 0);
        graph.nodes.push(slot(
            "processor",
            Stateless(|_: &Context<'_>, _: Flow<'_>| Ok(())),
        ));
        Self {
            graph,
            forwarded: Rc::default(),
        }
        .with_children(&["child"])
    }

    /// Connects an empty store. It holds no change back.
    #[must_use]
    pub fn with_store(mut self, store: StoreBuilder) -> Self {
        self.graph.nodes[PROCESSOR].stores.push(store.name.clone());
        let spec = Arc::new(StoreBuilder {
            cached: false,
            ..store
        });
        self.graph.stores.push(Rc::new(StoreSlot::new(
            spec,
            (None, None),
            &self.graph.config,
        )));
        self
    }

    /// Names the children, for a processor that calls [`ProcessorContext::forward_to`].
    #[must_use]
    pub fn with_children(mut self, names: &[&str]) -> Self {
        // The new children replace the former ones. Each only records what it gets, under its own name.
        self.graph.nodes.truncate(PROCESSOR + 1);
        self.graph.nodes[PROCESSOR].children = (PROCESSOR + 1..=names.len()).collect();
        for name in names {
            let forwarded = self.forwarded.clone();
            let keep = move |context: &Context<'_>, flow: Flow<'_>| {
                let Record {
                    key,
                    value,
                    timestamp,
                    headers,
                } = flow.record::<K, V>();
                let key = key.cloned();
                let value = value.cloned();
                let headers = headers.clone();
                let record = TestRecord {
                    key,
                    value,
                    timestamp,
                    headers,
                };

                forwarded
                    .borrow_mut()
                    .push((context.node_name().to_owned(), record));
                Ok(())
            };
            self.graph.nodes.push(slot(name, Stateless(keep)));
        }
        self
    }

    /// Returns the context for a [`Processor`](crate::Processor). The test opens stores through it too.
    pub fn context(&self) -> ProcessorContext<'_, K, V> {
        let timestamp = self.graph.stream_time.get().max(0);
        ProcessorContext::new(self.graph.context(PROCESSOR, timestamp, Headers::NONE))
    }

    /// Returns the context in which a [`FixedKeyProcessor`](crate::FixedKeyProcessor) handles this record.
    pub fn fixed_key_context<'c, In>(
        &'c self,
        record: Record<'c, K, In>,
    ) -> FixedKeyContext<'c, K, V> {
        FixedKeyContext::of(
            self.graph
                .context(PROCESSOR, record.timestamp, record.headers),
            record.key,
        )
    }

    /// Sets where the next records were read.
    pub fn set_record_metadata(&self, topic: &str, partition: i32, offset: i64) {
        self.graph.source.replace(Source {
            topic: Some(topic.into()),
            partition,
            offset,
            ..Source::none()
        });
    }

    /// Sets the stream time, in milliseconds since the epoch.
    pub fn set_stream_time(&self, time: i64) {
        self.graph.stream_time.set(time);
    }

    /// Sets the wall clock, in milliseconds since the epoch.
    pub fn set_wall_clock_time(&self, time: i64) {
        self.graph.wall_clock.set(time);
    }

    /// Takes the records that were forwarded since the last call, once for each child that got them.
    pub fn forwarded(&self) -> Vec<TestRecord<K, V>> {
        self.forwarded
            .take()
            .into_iter()
            .map(|(_, record)| record)
            .collect()
    }

    /// Takes the records that one child got since the last call.
    pub fn forwarded_to(&self, child: &str) -> Vec<TestRecord<K, V>> {
        let mut all = self.forwarded.borrow_mut();
        all.extract_if(.., |(name, _)| name == child)
            .map(|(_, record)| record)
            .collect()
    }

    /// Returns the punctuations that are scheduled and not cancelled, with their intervals.
    pub fn scheduled(&self) -> Vec<(PunctuationId, Duration, PunctuationType)> {
        self.graph.punctuations.borrow().all().collect()
    }

    /// Returns whether the processor has asked for a commit since the last call.
    pub fn take_commit_request(&self) -> bool {
        self.graph.commit_requested.take()
    }
}

impl<K, V> std::fmt::Debug for MockProcessorContext<K, V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MockProcessorContext")
            .field("task", &self.graph.id)
            .finish_non_exhaustive()
    }
}

fn slot(name: &str, node: impl Node + 'static) -> NodeSlot {
    NodeSlot {
        late_child: None,
        clock: None,
        is_behind_repartition: false,
        name: name.to_owned(),
        children: Vec::new(),
        stores: Vec::new(),
        handles_errors: false,
        processed: Cell::new(0),
        node: RefCell::new(Box::new(node)),
    }
}
