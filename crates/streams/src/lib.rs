//! Kafka Streams for Rust: the same topologies, the same results, the same internal topics and
//! bytes.
//!
//! [`StreamsBuilder`] makes a [`Topology`] of streams and tables; [`Topology`] alone takes
//! processors of your own. An application with the same `application.id` and the same operators as
//! one written with Kafka's Java library gives its stores and internal topics the same names and
//! the same content, so either can take over where the other stopped. Begin with the [guide](guide::writing).

mod config;
mod dsl;
mod error;
mod error_handler;
mod limits;
mod operators;
mod processor;
mod record;
mod restore_event;
mod runtime;
mod serde;
mod streams_error;
mod task;
mod task_id;
mod test_driver;
mod topology;
mod windows;

pub use self::config::{Optimization, ProcessingGuarantee, ProcessorWrapper, StreamsConfig};
pub use self::dsl::*;
pub use self::error::{
    BoxError, OperatorError, ProcessError, ProcessResult, RecordOrigin, SerdeError, TableError,
    TaskError, TopologyError,
};
pub use self::error_handler::{
    DeadLetter, Decision, ErrorContext, ErrorHandler, LogAndContinue, LogAndFail,
};
pub use self::operators::AsyncCalls;
pub use self::processor::{
    FixedKeyContext, FixedKeyProcessor, Processor, ProcessorContext, ProcessorSupplier,
    RecordMetadata, WithStores, with_stores,
};
pub use self::record::{Header, Headers, Record};
pub use self::restore_event::{RestoreEvent, RestoreStage};
pub use self::runtime::{
    Answer, Environment, Instance, KeyMetadata, Metric, Position, QueryError, Stall, State,
    StoreQuery, StoreReader, Streams, TaskMetadata, TaskState,
};
pub use self::serde::*;
pub use self::streams_error::{FailureResponse, StreamsError};
pub use self::task::state::{
    KeyValueStore, RowIter, Scan, SessionStore, Stamped, StoreBuilder, StoreEngine, StoreEntry,
    StoredRows, Version, VersionedStore, WindowStore,
};
pub use self::task::{
    MulticastFn, PartitionFn, PunctuationId, PunctuationType, SinkTopic, TimestampExtractor,
    TimestampFn, TopicFn,
};
pub use self::task_id::TaskId;
pub use self::test_driver::{MockProcessorContext, ProducedRecord, TestRecord, TopologyTestDriver};
pub use self::topology::{
    Consumed, InternalTopic, OffsetReset, Produced, Topics, Topology, TopologyDescription,
};
pub use self::windows::{
    EmitStrategy, JoinWindows, SessionWindows, SlidingWindows, TimeWindows, UnlimitedWindows,
    Window, Windowed, Windows,
};

// Only rustdoc reads the pages, so that an edit of the manual does not recompile this crate.
/// The guides, which are also in the repository's folder `docs`.
#[cfg_attr(not(doc), allow(missing_docs))]
pub mod guide {
    #[cfg_attr(doc, doc = include_str!("../guides/streams.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod writing {}
    #[cfg_attr(doc, doc = include_str!("../guides/streams-running.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod running {}
    #[cfg_attr(doc, doc = include_str!("../guides/streams-from-java.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod from_java {}
}
