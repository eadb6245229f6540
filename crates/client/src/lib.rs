//! Kafka clients: [`Producer`], [`Consumer`], [`ShareConsumer`] and [`Admin`], native and asynchronous.
//!
//! Each client is a handle over a few tasks on the caller's tokio runtime. State machines without
//! I/O make the decisions (what to batch, in which order to retry, what to fetch, when to rejoin a
//! group), and take the time as an argument. The tasks around them only do the I/O. All requests of
//! a client share its connections and metadata.
//!
//! Settings have Kafka's names: [`ProducerConfig`], [`ConsumerConfig`] and [`AdminConfig`] are built from
//! names and values or by a [`ConfigBuilder`], and say what is wrong with them.
//! That includes `security.protocol`, `ssl.*` and `sasl.*`;
//! PKCS#12 stores, OAuth servers and Kerberos need the cargo features `pkcs12`, `oauth` and `gssapi`.
//!
//! ```no_run
//! use klamm_client::{Consumer, ConsumerConfig, Event, Producer, ProducerConfig, ProducerRecord, StartAt, TopicPartition};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let producer = Producer::new(ProducerConfig::new("localhost:9092")?)?;
//! let delivery = producer.send(ProducerRecord::new("greetings").key("en").value("hello")).await?;
//! println!("stored at offset {:?}", delivery.await?.offset);
//!
//! let mut consumer = Consumer::new(ConsumerConfig::new("localhost:9092")?)?;
//! consumer.assign([(TopicPartition::new("greetings", 0), StartAt::Earliest)])?;
//! if let Event::Records(records) = consumer.next().await? {
//!     for record in &records {
//!         println!("{}", String::from_utf8_lossy(record?.value.unwrap_or_default()));
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A record borrows its key and value, so pass a `String` as `.value(&text)`. A service joins a group and
//! gives [`Consumer::run`] one function, which is retried and whose records are committed:
//!
//! ```no_run
//! use klamm_client::{Consumer, ConsumerConfig, Error};
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Error> {
//!     let settings = [("bootstrap.servers", "localhost:9092"), ("group.id", "billing")];
//!     let consumer = Consumer::new(ConsumerConfig::from_properties(settings)?)?;
//!     consumer.subscribe(["orders"])?;
//!     let billing = consumer.run(async |order| {
//!         println!("order at offset {}", order.offset());
//!         Ok(())
//!     });
//!     billing.ordered_by_key().await
//! }
//! ```
//!
//! ```toml
//! [dependencies]
//! klamm-client = { path = "../klamm/crates/client" }   # or `git = "…"`
//! tokio = { version = "1", features = ["rt", "macros"] }
//! ```
//!
//! [`Consumer::recv`] and [`Consumer::stream`] return one record at a time, and [`Producer::sink`] takes a
//! stream of records. [`Consumer::into_partitions`] gives a stream for each partition, for tasks of your own. Every
//! error converts into [`Error`]. The [guides](guide) explain each client.
//!
//! Invariants:
//! - Records of one partition are sent and delivered in order, retries included, while idempotence is on.
//! - Whatever can grow is bounded: records waiting to be sent by `buffer.memory`, records fetched ahead by
//!   `fetch.max.bytes`, requests in flight by a constant of the connection.
//! - No request waits for ever.

mod admin;
mod any_error;
mod assignor;
mod classic_member;
mod clock;
mod close_error;
mod cluster;
mod compacted_log;
mod config;
mod connection;
mod constructed_record;
mod consumer;
mod erased;
mod error;
mod group;
mod in_flight;
mod metrics;
#[cfg(feature = "metrics")]
mod metrics_export;
mod partitions;
mod producer;
mod run;
pub mod schedule;
mod topic_partition;
mod trace_context;
#[doc(hidden)]
pub mod unstable;

pub use klamm_net::SecuritySettings;
pub use klamm_protocol::{ErrorCode, Uuid};
pub use klamm_records::{Compression, Header, Headers, Record, RecordError, ValueDecoder};

pub use self::admin::*;
pub use self::any_error::{Error, ErrorKind};
pub use self::assignor::Assignor;
pub use self::classic_member::{ClassicMember, Generation};
pub use self::close_error::CloseError;
pub use self::cluster::{Broker, Partition, Topic};
pub use self::compacted_log::{CompactedLog, CompactedLogError, LogProgress};
pub use self::config::{
    Acks, AdminConfig, AutoOffsetReset, ClientConfig, ConfigBuilder, ConfigError, ConsumerConfig,
    GroupProtocol, IsolationLevel, ProducerConfig,
};
pub use self::consumer::share::{Acknowledgement, ShareConsumer, ShareRecords};
pub use self::consumer::streams::{
    StreamsEndpoint, StreamsMember, StreamsNews, StreamsProfile, StreamsStatus,
};
pub use self::consumer::{
    CommitError, ConsumeError, Consumer, ConsumerMonitor, ConsumerRecord, CorruptBatch, Event,
    Iter as RecordsIter, RecordStream, Records, StartAt,
};
pub use self::error::{BrokerName, ConnectError, RequestError};
pub use self::group::offsets::{ConsumedOffsets, GroupMetadata};
pub use self::metrics::{ConsumerMetrics, ProducerMetrics};
pub use self::partitions::{Ack, PartitionOptions, PartitionStream, Partitions};
pub use self::producer::{
    Delivered, Delivery, DeliveryError, OwnedRecord, ProduceError, Producer, ProducerRecord,
    ProducerSink, SendError, TransactionError, crc32_partition_for_key, murmur2, partition_for_key,
};
pub use self::run::{FailedRecord, HandlerError, Nullable, PermanentError, Run, RunControl};
pub use self::topic_partition::TopicPartition;
pub use self::trace_context::TraceContext;

/// The types that [`Producer::with_network`] and similar constructors take, to dial through a proxy
/// or to rewrite addresses.
pub mod network {
    pub use klamm_net::{AsyncStream, BoxFuture, Listener, Network, Stream, TcpNetwork};
}

// Only rustdoc reads the pages, so that an edit of the manual does not recompile this crate.
#[cfg_attr(doc, doc = include_str!("../guides/README.md"))]
#[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
#[cfg_attr(not(doc), allow(missing_docs))]
pub mod guide {
    #[cfg_attr(doc, doc = include_str!("../guides/producer.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod producer {}
    #[cfg_attr(doc, doc = include_str!("../guides/consumer.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod consumer {}
    #[cfg_attr(doc, doc = include_str!("../guides/groups.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod groups {}
    #[cfg_attr(doc, doc = include_str!("../guides/handlers.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod handlers {}
    #[cfg_attr(doc, doc = include_str!("../guides/transactions.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod transactions {}
    #[cfg_attr(doc, doc = include_str!("../guides/shares.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod shares {}
    #[cfg_attr(doc, doc = include_str!("../guides/admin.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod admin {}
    #[cfg_attr(doc, doc = include_str!("../guides/from-rdkafka.md"))]
    #[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
    pub mod from_rdkafka {}
}
