//! Settings of an application, under Kafka's names.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use crate::error::{ProcessResult, TopologyError};
use crate::error_handler::{ErrorHandler, LogAndContinue, LogAndFail};
use crate::restore_event::RestoreEvent;
use crate::streams_error::{FailureResponse, StreamsError};
use crate::task_id::TaskId;

/// The guarantee that records get when something fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProcessingGuarantee {
    /// No record is lost; some may be processed twice.
    #[default]
    AtLeastOnce,
    /// Results are as if each record had been processed once.
    ExactlyOnce,
}

/// Called with the name of each processor that a topology gets, in order.
pub type ProcessorWrapper = Arc<dyn Fn(&str) + Send + Sync>;

pub(crate) type Interceptor =
    Arc<dyn Fn(&str, &mut dyn FnMut() -> ProcessResult) -> ProcessResult + Send + Sync>;
type RestoreListener = Arc<dyn Fn(&RestoreEvent<'_>) + Send + Sync>;
type RetryHandler = Arc<dyn Fn(&StreamsError) -> bool + Send + Sync>;
type TaskHold = Arc<dyn Fn(TaskId) -> bool + Send + Sync>;
type FailureHandler = Arc<dyn Fn(&StreamsError) -> FailureResponse + Send + Sync>;

/// Settings of an application. [`StreamsConfig::new`] has Kafka's defaults; [`StreamsConfig::set`]
/// takes Kafka's names.
#[derive(Clone)]
pub struct StreamsConfig {
    /// `application.id`: the streams group, and the first part of internal topics' names.
    pub application_id: String,
    /// `bootstrap.servers`
    pub bootstrap_servers: String,
    /// `client.id`; by default made of the application's id.
    pub client_id: Option<String>,
    /// `num.stream.threads`
    pub stream_threads: usize,
    /// `commit.interval.ms`; by default 30 s, and 100 ms with exactly-once.
    pub commit_interval: Option<Duration>,
    /// `statestore.cache.max.bytes`: how many bytes of changes cached stores hold before they write
    /// them.
    pub cache_size_max: usize,
    /// `processing.guarantee`
    pub processing_guarantee: ProcessingGuarantee,
    /// `state.dir`; empty keeps all stores in memory.
    pub state_dir: PathBuf,
    /// `replication.factor` of internal topics; −1: the broker's default.
    pub replication_factor: i16,
    /// `topology.optimization`
    pub optimization: Optimization,
    /// `ensure.explicit.internal.resource.naming`
    pub explicit_names: bool,
    /// `errors.dead.letter.queue.topic.name`: where the built-in handlers send records that failed.
    pub dead_letter_topic: Option<String>,
    /// `dsl.store.format=HEADERS`. Operators put no headers into stores, so all that it changes is
    /// that a delete in a changelog has the headers of the record that caused it.
    pub(crate) keeps_headers: bool,
    /// The time between two searches for closed windows; an internal setting of Kafka's.
    emit_interval_windows_ms: Option<i64>,
    /// The same for left and outer joins.
    emit_interval_joins_ms: Option<i64>,
    /// `statestore.uncommitted.max.bytes`
    pub(crate) unsaved_bytes_max: usize,
    /// `klamm.block.cache.bytes`
    pub(crate) block_cache_bytes: u64,
    /// `klamm.metrics.listener`
    pub(crate) metrics_listener: Option<(String, u16)>,
    /// `klamm.allow.older.topology`
    pub(crate) allows_older_topology: bool,
    /// `klamm.fixed.repartition.topics`
    pub(crate) fixes_repartition_topics: bool,
    /// `klamm.allow.changed.stores`
    pub(crate) allowed_store_changes: Vec<String>,
    /// `klamm.window.closing`; `None` leaves the choice to each task's state.
    pub(crate) window_closing: Option<WindowClosing>,
    /// `klamm.input.idle.ms` and `klamm.input.future.ms`
    pub(crate) time_limits: TimeLimits,
    /// `klamm.max.records.ahead`
    pub(crate) records_ahead_max: u64,
    /// `application.server`
    pub(crate) application_server: Option<(String, u16)>,
    /// `num.standby.replicas`
    pub(crate) standby_replicas: Option<u16>,
    /// `max.task.idle.ms`
    pub(crate) task_idle_ms_max: i64,
    /// `task.timeout.ms`
    pub(crate) task_timeout: Duration,
    /// `state.cleanup.delay.ms`
    pub(crate) cleanup_delay: Duration,
    /// `state.cleanup.dir.max.age.ms`
    pub(crate) folder_age_max: Option<Duration>,
    /// `repartition.purge.interval.ms`
    pub(crate) purge_interval: Duration,
    /// `windowstore.changelog.additional.retention.ms`
    pub(crate) additional_retention_ms: i64,
    /// Whether `dsl.store.suppliers.class` keeps the DSL's stores in memory.
    pub(crate) dsl_stores_in_memory: bool,
    /// `topic.*`: settings of internal topics.
    pub(crate) topic_settings: BTreeMap<String, String>,
    /// `client.tag.*`
    pub(crate) tags: BTreeMap<String, String>,
    /// Settings of the clients, by their names.
    pub(crate) client_settings: Vec<(String, String)>,
    /// The sources of the client settings that can be rotated.
    pub(crate) secrets: Vec<klamm_client::unstable::Secrets>,
    deserialization: Handler,
    processing: Handler,
    production: Handler,
    pub(crate) restore_listener: Option<RestoreListener>,
    pub(crate) failure_handler: Option<FailureHandler>,
    retry_handler: Option<RetryHandler>,
    task_hold: Option<TaskHold>,
    pub(crate) wrapper: Option<ProcessorWrapper>,
    pub(crate) interceptor: Option<Interceptor>,
}

/// The time by which windows close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WindowClosing {
    /// The earlier of the operator's stream time and its watermark.
    Watermark,
    /// The operator's stream time.
    Java,
    /// The watermark, even if the operator has seen no record of that time.
    Eager,
}

/// How an input's records advance the watermark. A source's limits override the application's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TimeLimits {
    pub idle: Option<Duration>,
    pub future: Option<Duration>,
}

impl TimeLimits {
    pub(crate) fn idle_after(self, config: &StreamsConfig) -> Duration {
        self.idle.or(config.time_limits.idle).unwrap_or(INPUT_IDLE)
    }

    /// Returns the highest timestamp that may advance the watermark.
    pub(crate) fn horizon(self, config: &StreamsConfig, now_ms: i64) -> i64 {
        let limit = self.future.or(config.time_limits.future);
        let limit_ms = i64::try_from(limit.unwrap_or(INPUT_FUTURE).as_millis());
        now_ms.saturating_add(limit_ms.unwrap_or(i64::MAX))
    }
}

#[derive(Clone)]
enum Handler {
    Fail,
    Continue,
    Own(Arc<dyn ErrorHandler>),
}

/// The optimizations that `topology.optimization` allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Optimization {
    /// Tables use their source topic as changelog.
    pub reuse_source_topics: bool,
    /// Several groupings by one key share a repartition topic.
    pub merge_repartition_topics: bool,
    /// A stream that is joined with itself has one store.
    pub single_store_self_join: bool,
}

impl FromStr for Optimization {
    type Err = TopologyError;

    fn from_str(text: &str) -> Result<Self, TopologyError> {
        let mut optimization = Self::default();
        for part in text.split(',').map(str::trim) {
            match part {
                "none" => {}
                "all" => {
                    optimization = Self {
                        reuse_source_topics: true,
                        merge_repartition_topics: true,
                        single_store_self_join: true,
                    };
                }
                "reuse.ktable.source.topics" => optimization.reuse_source_topics = true,
                "merge.repartition.topics" => optimization.merge_repartition_topics = true,
                "single.store.self.join" => optimization.single_store_self_join = true,
                _ => return Err(invalid("topology.optimization", text)),
            }
        }
        Ok(optimization)
    }
}

fn invalid(name: &str, value: &str) -> TopologyError {
    TopologyError::InvalidSetting {
        name: name.to_owned(),
        value: value.to_owned(),
    }
}

fn parse<T: FromStr>(name: &str, value: &str) -> Result<T, TopologyError> {
    value.parse().map_err(|_| invalid(name, value))
}

fn duration(name: &str, value: &str) -> Result<Duration, TopologyError> {
    parse(name, value).map(Duration::from_millis)
}

/// Reads `host:port`; `None` if the value is empty.
fn address(name: &str, value: &str) -> Result<Option<(String, u16)>, TopologyError> {
    let parsed = value
        .rsplit_once(':')
        .filter(|(host, _)| !host.is_empty())
        .and_then(|(host, port)| {
            Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
        });
    match parsed {
        None if !value.is_empty() => Err(invalid(name, value)),
        address => Ok(address),
    }
}

/// Kafka's default for both emit intervals.
const EMIT_INTERVAL_MS: i64 = 1000;
const INPUT_IDLE: Duration = Duration::from_secs(5);
const INPUT_FUTURE: Duration = Duration::from_secs(60);
const CACHE_SIZE_MAX: usize = 10 * 1024 * 1024;

/// Leaves out the clients' settings, which may hold passwords.
impl std::fmt::Debug for StreamsConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StreamsConfig")
            .field("application_id", &self.application_id)
            .field("bootstrap_servers", &self.bootstrap_servers)
            .field("is_exactly_once", &self.is_exactly_once())
            .field("state_dir", &self.state_dir)
            .finish_non_exhaustive()
    }
}

impl StreamsConfig {
    /// Kafka's defaults for an application.
    pub fn new(application_id: impl Into<String>, bootstrap_servers: impl Into<String>) -> Self {
        Self {
            application_id: application_id.into(),
            bootstrap_servers: bootstrap_servers.into(),
            client_id: None,
            stream_threads: 1,
            commit_interval: None,
            cache_size_max: CACHE_SIZE_MAX,
            processing_guarantee: ProcessingGuarantee::default(),
            state_dir: std::env::temp_dir().join("klamm-streams"),
            replication_factor: -1,
            optimization: Optimization::default(),
            explicit_names: false,
            dead_letter_topic: None,
            keeps_headers: false,
            emit_interval_windows_ms: None,
            emit_interval_joins_ms: None,
            unsaved_bytes_max: 16 << 20,
            block_cache_bytes: 16 << 20,
            metrics_listener: None,
            allows_older_topology: false,
            fixes_repartition_topics: false,
            allowed_store_changes: Vec::new(),
            window_closing: None,
            time_limits: TimeLimits::default(),
            records_ahead_max: 250_000,
            application_server: None,
            standby_replicas: None,
            task_idle_ms_max: 0,
            task_timeout: Duration::from_secs(300),
            cleanup_delay: Duration::from_secs(600),
            folder_age_max: None,
            purge_interval: Duration::from_secs(30),
            additional_retention_ms: 24 * 60 * 60 * 1000,
            dsl_stores_in_memory: false,
            topic_settings: BTreeMap::new(),
            tags: BTreeMap::new(),
            client_settings: Vec::new(),
            secrets: Vec::new(),
            deserialization: Handler::Fail,
            processing: Handler::Fail,
            production: Handler::Fail,
            restore_listener: None,
            failure_handler: None,
            retry_handler: None,
            task_hold: None,
            wrapper: None,
            interceptor: None,
        }
    }

    /// Sets a setting by Kafka's name. Names that Streams does not have are passed on to the
    /// consumer and the producer.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), TopologyError> {
        match name {
            "application.id" => value.clone_into(&mut self.application_id),
            "bootstrap.servers" => value.clone_into(&mut self.bootstrap_servers),
            "client.id" => self.client_id = Some(value.to_owned()),
            "num.stream.threads" => self.stream_threads = parse(name, value)?,
            "commit.interval.ms" => self.commit_interval = Some(duration(name, value)?),
            "statestore.cache.max.bytes" | "cache.max.bytes.buffering" => {
                self.cache_size_max = parse(name, value)?
            }
            "state.dir" => self.state_dir = value.into(),
            "replication.factor" => self.replication_factor = parse(name, value)?,
            "topology.optimization" => self.optimization = value.parse()?,
            "ensure.explicit.internal.resource.naming" => self.explicit_names = parse(name, value)?,
            "errors.dead.letter.queue.topic.name" => {
                self.dead_letter_topic = Some(value.to_owned())
            }
            "dsl.store.format" => {
                self.keeps_headers = match value.to_ascii_uppercase().as_str() {
                    "HEADERS" => true,
                    "DEFAULT" => false,
                    _ => return Err(invalid(name, value)),
                }
            }
            "processing.guarantee" => {
                self.processing_guarantee = match value {
                    "at_least_once" => ProcessingGuarantee::AtLeastOnce,
                    "exactly_once_v2" => ProcessingGuarantee::ExactlyOnce,
                    _ => return Err(invalid(name, value)),
                }
            }
            "production.exception.handler" | "default.production.exception.handler" => {
                self.production = built_in(name, value)?
            }
            "deserialization.exception.handler" | "default.deserialization.exception.handler" => {
                self.deserialization = built_in(name, value)?
            }
            "processing.exception.handler" => self.processing = built_in(name, value)?,
            "__emit.interval.ms.kstreams.windowed.aggregation__" => {
                self.emit_interval_windows_ms = Some(parse(name, value)?);
            }
            "__emit.interval.ms.kstreams.outer.join.spurious.results.fix__" => {
                self.emit_interval_joins_ms = Some(parse(name, value)?);
            }
            _ => self.set_for_runtime(name, value)?,
        }
        Ok(())
    }

    fn set_for_runtime(&mut self, name: &str, value: &str) -> Result<(), TopologyError> {
        match name {
            "statestore.uncommitted.max.bytes" => {
                // A negative value means no limit.
                self.unsaved_bytes_max =
                    usize::try_from(parse::<i64>(name, value)?).unwrap_or(usize::MAX)
            }
            "klamm.block.cache.bytes" => self.block_cache_bytes = parse(name, value)?,
            "klamm.metrics.listener" => self.metrics_listener = address(name, value)?,
            "klamm.allow.older.topology" => self.allows_older_topology = parse(name, value)?,
            "klamm.fixed.repartition.topics" => self.fixes_repartition_topics = parse(name, value)?,
            "klamm.allow.changed.stores" => {
                let stores = value.split(',').map(|store| store.trim().to_owned());
                self.allowed_store_changes = stores.collect();
            }
            "klamm.window.closing" => {
                self.window_closing = Some(match value {
                    "watermark" => WindowClosing::Watermark,
                    "java" => WindowClosing::Java,
                    "eager" => WindowClosing::Eager,
                    _ => return Err(invalid(name, value)),
                })
            }
            "klamm.input.idle.ms" => self.time_limits.idle = Some(duration(name, value)?),
            "klamm.input.future.ms" => {
                // A negative value means no limit.
                let limit_ms = u64::try_from(parse::<i64>(name, value)?);
                self.time_limits.future =
                    Some(limit_ms.map_or(Duration::MAX, Duration::from_millis))
            }
            "klamm.max.records.ahead" => {
                // A negative value means no limit.
                self.records_ahead_max =
                    u64::try_from(parse::<i64>(name, value)?).unwrap_or(u64::MAX)
            }
            "application.server" => self.application_server = address(name, value)?,
            "num.standby.replicas" => self.standby_replicas = Some(parse(name, value)?),
            "max.task.idle.ms" => self.task_idle_ms_max = parse(name, value)?,
            "task.timeout.ms" => self.task_timeout = duration(name, value)?,
            "state.cleanup.delay.ms" => self.cleanup_delay = duration(name, value)?,
            "state.cleanup.dir.max.age.ms" => {
                // A negative value means no limit.
                self.folder_age_max = u64::try_from(parse::<i64>(name, value)?)
                    .ok()
                    .map(Duration::from_millis)
            }
            "repartition.purge.interval.ms" => self.purge_interval = duration(name, value)?,
            "windowstore.changelog.additional.retention.ms" => {
                self.additional_retention_ms = parse(name, value)?
            }
            "dsl.store.suppliers.class" | "default.dsl.store" => {
                self.dsl_stores_in_memory =
                    value == "in_memory" || value.ends_with("InMemoryDslStoreSuppliers")
            }
            // Only the streams group protocol is supported.
            "group.protocol" if value.eq_ignore_ascii_case("streams") => {}
            "group.protocol" => return Err(invalid(name, value)),
            _ => {
                if let Some(setting) = name.strip_prefix("topic.") {
                    self.topic_settings
                        .insert(setting.to_owned(), value.to_owned());
                } else if let Some(tag) = name.strip_prefix("client.tag.") {
                    self.tags.insert(tag.to_owned(), value.to_owned());
                } else {
                    self.client_settings
                        .push((name.to_owned(), value.to_owned()));
                }
            }
        }
        Ok(())
    }

    /// Sets the handler for records that cannot be read.
    pub fn set_deserialization_handler(&mut self, handler: impl ErrorHandler + 'static) {
        self.deserialization = Handler::Own(Arc::new(handler));
    }

    /// Sets the handler for records on which a processor fails.
    pub fn set_processing_handler(&mut self, handler: impl ErrorHandler + 'static) {
        self.processing = Handler::Own(Arc::new(handler));
    }

    /// Sets the handler for records that a sink cannot serialize or that are refused, for example
    /// for their size.
    pub fn set_production_handler(&mut self, handler: impl ErrorHandler + 'static) {
        self.production = Handler::Own(Arc::new(handler));
    }

    /// Sets the handler that decides what follows when a stream thread fails or panics. By default
    /// the instance shuts down.
    pub fn set_failure_handler(
        &mut self,
        handler: impl Fn(&StreamsError) -> FailureResponse + Send + Sync + 'static,
    ) {
        self.failure_handler = Some(Arc::new(handler));
    }

    /// Sets a handler that is called before an error fails a stream thread, such as a broker's
    /// refusal within a transaction. If it returns true, the thread keeps its tasks, discards its
    /// uncommitted work and continues from the last commit.
    ///
    /// The same records are then processed again, so the handler must change what the processors do with them.
    pub fn set_retry_handler(
        &mut self,
        handler: impl Fn(&StreamsError) -> bool + Send + Sync + 'static,
    ) {
        self.retry_handler = Some(Arc::new(handler));
    }

    /// Sets a function that pauses single tasks. While it returns true for a task, that task
    /// processes no record and runs no punctuation, and the thread's other tasks go on.
    ///
    /// It is asked before each turn of a task, so it must be quick. With exactly-once, a thread
    /// then also takes another transactional id if its former transaction waits for a partition.
    pub fn set_task_hold(&mut self, holds: impl Fn(TaskId) -> bool + Send + Sync + 'static) {
        self.task_hold = Some(Arc::new(holds));
    }

    pub(crate) fn can_hold_tasks(&self) -> bool {
        self.task_hold.is_some()
    }

    pub(crate) fn holds(&self, task: TaskId) -> bool {
        self.task_hold.as_ref().is_some_and(|holds| holds(task))
    }

    pub(crate) fn wants_retry(&self, error: &StreamsError) -> bool {
        self.retry_handler
            .as_ref()
            .is_some_and(|handler| handler(error))
    }

    /// Sets a listener that is called on the stream threads as stores of active and standby tasks
    /// are restored.
    pub fn set_restore_listener(
        &mut self,
        listener: impl Fn(&RestoreEvent<'_>) + Send + Sync + 'static,
    ) {
        self.restore_listener = Some(Arc::new(listener));
    }

    /// Runs around every processor for each record, for example to trace or time it. It gets the
    /// processor's name, and a function that processes the record.
    pub fn set_processor_interceptor(
        &mut self,
        interceptor: impl Fn(&str, &mut dyn FnMut() -> ProcessResult) -> ProcessResult
        + Send
        + Sync
        + 'static,
    ) {
        self.interceptor = Some(Arc::new(interceptor));
    }

    /// Sets a function that is called with the name of each processor when a topology is built.
    pub fn set_processor_wrapper(&mut self, wrapper: impl Fn(&str) + Send + Sync + 'static) {
        self.wrapper = Some(Arc::new(wrapper));
    }

    pub(crate) fn emit_interval_windows_ms(&self) -> i64 {
        self.emit_interval_windows_ms.unwrap_or(EMIT_INTERVAL_MS)
    }

    pub(crate) fn emit_interval_joins_ms(&self) -> i64 {
        self.emit_interval_joins_ms.unwrap_or(EMIT_INTERVAL_MS)
    }

    /// Makes operators look for closed windows at once, as tests need, unless another interval was
    /// set.
    pub(crate) fn for_tests(mut self) -> Self {
        for interval in [
            &mut self.emit_interval_windows_ms,
            &mut self.emit_interval_joins_ms,
        ] {
            interval.get_or_insert(0);
        }
        self
    }

    pub(crate) fn deserialization_handler(&self) -> Arc<dyn ErrorHandler> {
        self.handler(&self.deserialization)
    }

    pub(crate) fn processing_handler(&self) -> Arc<dyn ErrorHandler> {
        self.handler(&self.processing)
    }

    pub(crate) fn production_handler(&self) -> Arc<dyn ErrorHandler> {
        self.handler(&self.production)
    }

    pub(crate) fn has_production_handler(&self) -> bool {
        !matches!(self.production, Handler::Fail)
    }

    /// Returns whether a refused record does more than fail its thread.
    pub(crate) fn handles_production_errors(&self) -> bool {
        self.has_production_handler() || self.dead_letter_topic.is_some()
    }

    /// Returns whether a handler may want the source record of a change that a cache held back.
    pub(crate) fn needs_source_bytes(&self) -> bool {
        self.handles_production_errors() || matches!(self.processing, Handler::Own(_))
    }

    pub(crate) fn uses_watermarks(&self) -> bool {
        self.window_closing != Some(WindowClosing::Java)
    }

    pub(crate) fn is_exactly_once(&self) -> bool {
        self.processing_guarantee == ProcessingGuarantee::ExactlyOnce
    }

    fn handler(&self, handler: &Handler) -> Arc<dyn ErrorHandler> {
        let dead_letter_topic = self.dead_letter_topic.clone();
        match handler {
            Handler::Fail => Arc::new(LogAndFail { dead_letter_topic }),
            Handler::Continue => Arc::new(LogAndContinue { dead_letter_topic }),
            Handler::Own(handler) => handler.clone(),
        }
    }
}

/// The handlers that Kafka has built in, by their class names, with or without the package.
fn built_in(name: &str, value: &str) -> Result<Handler, TopologyError> {
    match value.rsplit('.').next() {
        Some("LogAndContinueExceptionHandler" | "LogAndContinueProcessingExceptionHandler") => {
            Ok(Handler::Continue)
        }
        Some(
            "LogAndFailExceptionHandler"
            | "LogAndFailProcessingExceptionHandler"
            | "DefaultProductionExceptionHandler",
        ) => Ok(Handler::Fail),
        _ => Err(invalid(name, value)),
    }
}
