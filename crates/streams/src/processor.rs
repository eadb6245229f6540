//! Processors of your own: code that gets each record, with stores and punctuations.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use crate::error::{OperatorError, ProcessResult};
use crate::record::{Headers, Record};
use crate::task::state::{
    Handle, KeyValueStore, SessionStore, StoreBuilder, StoreEntry, StoreKind, VersionedStore,
    WindowStore,
};
use crate::task::{Context, Flow, Node, PunctuationId, PunctuationType, TaskId};
use crate::windows::millis;

/// Handles records of one type and forwards records of another. Each task has its own.
///
/// ```
/// use klamm_streams::{ProcessResult, Processor, ProcessorContext, Record};
///
/// /// Forwards a record if its value differs from the last one of its key.
/// struct OnlyChanges;
///
/// impl Processor<String, String> for OnlyChanges {
///     type Key = String;
///     type Value = String;
///
///     fn process(&mut self, record: Record<'_, String, String>, context: &Context<'_>) -> ProcessResult {
///         let last = context.key_value_store::<String, String>("last")?;
///         if let Some(key) = record.key
///             && last.get(key)?.as_ref() != record.value
///         {
///             last.put(key, record.value)?;
///             context.forward(record)?;
///         }
///         Ok(())
///     }
/// }
/// type Context<'c> = ProcessorContext<'c, String, String>;
/// ```
pub trait Processor<K, V>: 'static {
    /// Type of the keys that it forwards.
    type Key: 'static;
    /// Type of the values that it forwards.
    type Value: 'static;

    /// Called once before the first record: the place to schedule punctuations.
    fn init(&mut self, _context: &ProcessorContext<'_, Self::Key, Self::Value>) -> ProcessResult {
        Ok(())
    }

    /// Handles a record. An error goes to the processing error handler.
    fn process(
        &mut self,
        record: Record<'_, K, V>,
        context: &ProcessorContext<'_, Self::Key, Self::Value>,
    ) -> ProcessResult;

    /// Handles a punctuation that this processor has scheduled.
    fn punctuate(
        &mut self,
        _id: PunctuationId,
        _timestamp: i64,
        _context: &ProcessorContext<'_, Self::Key, Self::Value>,
    ) -> ProcessResult {
        Ok(())
    }

    /// Called once when the task ends.
    fn close(&mut self) {}
}

/// Where a record was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordMetadata {
    /// The topic; `None` below a punctuation.
    pub topic: Option<String>,
    /// The partition, or −1.
    pub partition: i32,
    /// The offset, or −1.
    pub offset: i64,
}

/// What a processor can do while it handles a record or a punctuation.
pub struct ProcessorContext<'c, K, V> {
    context: Context<'c>,
    forwards: PhantomData<fn(K, V)>,
}

impl<'c, K: 'static, V: 'static> ProcessorContext<'c, K, V> {
    pub(crate) fn new(context: Context<'c>) -> Self {
        Self {
            context,
            forwards: PhantomData,
        }
    }

    /// Gives the record to all children.
    pub fn forward(&self, record: Record<'_, K, V>) -> ProcessResult {
        self.note_timestamp(record.timestamp);
        self.context.forward(Flow::of(record))
    }

    /// Gives the record to the child of this name alone.
    pub fn forward_to(&self, child: &str, record: Record<'_, K, V>) -> ProcessResult {
        self.note_timestamp(record.timestamp);
        self.context.forward_to(child, Flow::of(record))
    }

    fn note_timestamp(&self, timestamp: i64) {
        let Context { graph, node, .. } = self.context;
        let has_input = graph.punctuating.get() != Some(node);
        graph.note_timestamp(node, timestamp, has_input.then_some(self.context.timestamp));
    }

    /// Opens a key-value store that is connected to this processor, or a global one.
    pub fn key_value_store<SK, SV>(
        &self,
        name: &str,
    ) -> Result<KeyValueStore<'c, SK, SV>, OperatorError>
    where
        SK: 'static,
        SV: 'static,
    {
        let fits = |kind| matches!(kind, StoreKind::KeyValue { .. });
        Handle::open(self.context, name, "key-value store", fits).map(KeyValueStore)
    }

    /// Opens a versioned store.
    pub fn versioned_store<SK, SV>(
        &self,
        name: &str,
    ) -> Result<VersionedStore<'c, SK, SV>, OperatorError>
    where
        SK: 'static,
        SV: 'static,
    {
        let fits = |kind| matches!(kind, StoreKind::Versioned { .. });
        Handle::open(self.context, name, "versioned store", fits).map(VersionedStore)
    }

    /// Opens a window store.
    pub fn window_store<SK, SV>(&self, name: &str) -> Result<WindowStore<'c, SK, SV>, OperatorError>
    where
        SK: 'static,
        SV: 'static,
    {
        let fits = |kind| matches!(kind, StoreKind::Window(_));
        Handle::open(self.context, name, "window store", fits).map(WindowStore)
    }

    /// Opens a session store.
    pub fn session_store<SK, SV>(
        &self,
        name: &str,
    ) -> Result<SessionStore<'c, SK, SV>, OperatorError>
    where
        SK: 'static,
        SV: 'static,
    {
        let fits = |kind| matches!(kind, StoreKind::Session { .. });
        Handle::open(self.context, name, "session store", fits).map(SessionStore)
    }

    pub(crate) fn entries(&self, name: &str) -> Result<Vec<StoreEntry>, OperatorError> {
        self.context.store(name)?.entries()
    }

    /// Schedules calls of `punctuate`: by stream time, the first one comes with the first record;
    /// by wall clock, after one interval.
    pub fn schedule(&self, interval: Duration, kind: PunctuationType) -> PunctuationId {
        self.context.schedule(millis(interval), kind)
    }

    /// Schedules calls at a start time, in milliseconds since the epoch, and every interval after
    /// it.
    pub fn schedule_from(
        &self,
        start_ms: i64,
        interval: Duration,
        kind: PunctuationType,
    ) -> PunctuationId {
        self.context.schedule_from(start_ms, millis(interval), kind)
    }

    /// Cancels a punctuation.
    pub fn cancel(&self, id: PunctuationId) {
        self.context.graph.punctuations.borrow_mut().cancel(id);
    }

    /// Returns whether the transaction should take no more records, because larger ones have timed out. A
    /// punctuation that forwards many records should then leave the rest to its next call.
    pub fn is_output_full(&self) -> bool {
        self.context.graph.is_output_full()
    }

    /// Returns whether a punctuation that has more records to forward should return now, because the
    /// operators below are backed up.
    ///
    /// After `true`, the same punctuation is called again as soon as there is room, and before the task
    /// takes further input. The task may commit in between, so keep the remaining work in a store.
    pub fn must_pause(&self) -> bool {
        let graph = self.context.graph;
        let is_congested = graph.is_congested();
        graph
            .repeats_punctuation
            .update(|repeats| repeats | is_congested);
        is_congested
    }

    /// Asks for a commit soon.
    pub fn commit(&self) {
        self.context.graph.commit_requested.set(true);
    }

    /// Returns where the record in process was read.
    pub fn record_metadata(&self) -> RecordMetadata {
        let source = self.context.graph.source.borrow();
        let topic = source.topic.as_deref().map(str::to_owned);
        RecordMetadata {
            topic,
            partition: source.partition,
            offset: source.offset,
        }
    }

    /// The highest timestamp that the task has seen; −1 before the first record. For a processor with
    /// a window, session or versioned store behind a repartition topic, it is at most the time of the
    /// slowest upstream task.
    pub fn stream_time(&self) -> i64 {
        self.context
            .closing_time(self.context.graph.stream_time.get())
    }

    /// The time of the wall clock, in milliseconds since the epoch.
    pub fn wall_clock_time(&self) -> i64 {
        self.context.graph.wall_clock.get()
    }

    /// The task.
    pub fn task_id(&self) -> TaskId {
        self.context.graph.id
    }

    /// The application's id.
    pub fn application_id(&self) -> &'c str {
        &self.context.graph.config.application_id
    }
}

/// Runs a processor as a node.
pub(crate) struct ProcessorNode<P, K, V> {
    processor: P,
    takes: PhantomData<fn(K, V)>,
}

impl<P, K, V> ProcessorNode<P, K, V> {
    pub(crate) fn new(processor: P) -> Self {
        Self {
            processor,
            takes: PhantomData,
        }
    }
}

impl<K: 'static, V: 'static, P: Processor<K, V>> Node for ProcessorNode<P, K, V> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.processor.init(&ProcessorContext::new(*context))
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        self.processor
            .process(flow.record(), &ProcessorContext::new(*context))
    }

    fn punctuate(&mut self, context: &Context<'_>, id: u64, timestamp: i64) -> ProcessResult {
        self.processor.punctuate(
            PunctuationId(id),
            timestamp,
            &ProcessorContext::new(*context),
        )
    }

    fn close(&mut self) {
        self.processor.close();
    }
}

/// Handles records without changing their keys, so that no repartitioning is needed behind it.
pub trait FixedKeyProcessor<K, V>: 'static {
    /// Type of the values that it forwards.
    type Value: 'static;

    /// Called once before the first record.
    fn init(&mut self, _context: &FixedKeyContext<'_, K, Self::Value>) -> ProcessResult {
        Ok(())
    }

    /// Handles a record.
    fn process(
        &mut self,
        record: Record<'_, K, V>,
        context: &FixedKeyContext<'_, K, Self::Value>,
    ) -> ProcessResult;

    /// Handles a punctuation that this processor has scheduled. Forward only keys that this task has
    /// processed.
    fn punctuate(
        &mut self,
        _id: PunctuationId,
        _timestamp: i64,
        _context: &ProcessorContext<'_, K, Self::Value>,
    ) -> ProcessResult {
        Ok(())
    }

    /// Called once when the task ends.
    fn close(&mut self) {}
}

/// The context of a [`FixedKeyProcessor`]: forwards values under the key of the record in process.
pub struct FixedKeyContext<'c, K, V> {
    context: ProcessorContext<'c, K, V>,
    key: Option<&'c K>,
    headers: &'c Headers,
    timestamp: i64,
}

impl<'c, K: 'static, V: 'static> FixedKeyContext<'c, K, V> {
    pub(crate) fn of(context: Context<'c>, key: Option<&'c K>) -> Self {
        Self {
            context: ProcessorContext::new(context),
            key,
            headers: context.headers,
            timestamp: context.timestamp,
        }
    }

    /// Forwards a value with the record's timestamp and headers.
    pub fn forward(&self, value: Option<&V>) -> ProcessResult {
        let key = self.key;
        let timestamp = self.timestamp;
        let headers = self.headers;
        self.context.forward(Record {
            key,
            value,
            timestamp,
            headers,
        })
    }

    /// Returns the context that has the stores, clocks and metadata.
    pub fn processor(&self) -> &ProcessorContext<'c, K, V> {
        &self.context
    }
}

pub(crate) struct FixedKeyNode<P, K, V> {
    processor: P,
    takes: PhantomData<fn(K, V)>,
}

impl<P, K, V> FixedKeyNode<P, K, V> {
    pub(crate) fn new(processor: P) -> Self {
        Self {
            processor,
            takes: PhantomData,
        }
    }
}

impl<K: 'static, V: 'static, P: FixedKeyProcessor<K, V>> Node for FixedKeyNode<P, K, V> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.processor.init(&FixedKeyContext::of(*context, None))
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let record = flow.record();
        self.processor.process(
            record,
            &FixedKeyContext::of(context.at(record.timestamp, record.headers), record.key),
        )
    }

    fn punctuate(&mut self, context: &Context<'_>, id: u64, timestamp: i64) -> ProcessResult {
        self.processor.punctuate(
            PunctuationId(id),
            timestamp,
            &ProcessorContext::new(*context),
        )
    }

    fn close(&mut self) {
        self.processor.close();
    }
}

/// Makes a processor for each task, and says which stores it needs. A closure is one;
/// [`with_stores`] adds stores.
pub trait ProcessorSupplier<P>: Send + Sync + 'static {
    /// Makes a processor.
    fn new_processor(&self) -> P;

    /// Stores that are added with the processor.
    fn own_stores(&self) -> &[Arc<StoreBuilder>] {
        &[]
    }

    /// Names of the topology's other stores that the processor uses.
    fn connected_stores(&self) -> &[String] {
        &[]
    }
}

impl<P, F: Fn() -> P + Send + Sync + 'static> ProcessorSupplier<P> for F {
    fn new_processor(&self) -> P {
        self()
    }
}

/// A processor's closure and its stores: see [`with_stores`].
pub struct WithStores<F> {
    new: F,
    own: Vec<Arc<StoreBuilder>>,
    connected: Vec<String>,
}

impl<P, F: Fn() -> P + Send + Sync + 'static> ProcessorSupplier<P> for WithStores<F> {
    fn new_processor(&self) -> P {
        (self.new)()
    }

    fn own_stores(&self) -> &[Arc<StoreBuilder>] {
        &self.own
    }

    fn connected_stores(&self) -> &[String] {
        &self.connected
    }
}

/// A processor that uses stores: those that are added with it, and those that the topology has.
pub fn with_stores<P, F: Fn() -> P + Send + Sync + 'static>(
    new: F,
    own: impl IntoIterator<Item = StoreBuilder>,
    connected: &[&str],
) -> WithStores<F> {
    let connected = connected.iter().map(|&name| name.to_owned()).collect();
    WithStores {
        new,
        own: own.into_iter().map(Arc::new).collect(),
        connected,
    }
}
