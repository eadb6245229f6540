//! Metrics under Kafka's names. Each thread counts by itself and publishes a report every second.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use klamm_http::exposition::{Kind, Page};

use super::Stall;
use super::active::ActiveTask;
use super::application::Application;
use super::lookup::Role;
use super::thread::StreamThread;
use crate::task::TaskId;
use crate::task::state::{Contents, StoreSlot};

pub(super) const THREAD: &str = "stream-thread-metrics";
pub(super) const TASK: &str = "stream-task-metrics";
pub(super) const NODE: &str = "stream-processor-node-metrics";
const TOPIC: &str = "stream-topic-metrics";
pub(super) const STATE: &str = "stream-state-metrics";
/// The group of the metrics that Kafka has no name for.
pub(super) const OWN: &str = "klamm-streams";

/// One value, named as in Kafka Streams.
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    /// The group, such as `stream-thread-metrics`.
    pub group: &'static str,
    /// The name, such as `process-total`.
    pub name: &'static str,
    /// Tags such as `thread-id` and `task-id`.
    pub tags: Vec<(&'static str, String)>,
    /// The value.
    pub value: f64,
}

/// A task of this instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskMetadata {
    /// Its id.
    pub id: TaskId,
    /// The name of its thread.
    pub thread: String,
    /// Its state.
    pub state: TaskState,
    /// The number of changelog offsets that its stores are behind; `None` until that is known.
    pub lag: Option<i64>,
}

/// The state of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskState {
    /// It will run once its stores have caught up.
    Restoring,
    /// It processes records.
    Running,
    /// It keeps a copy of the stores of a task that runs elsewhere.
    Standby,
}

/// A thread's counters.
#[derive(Default)]
pub(super) struct Totals {
    pub started_at_ms: i64,
    pub processed: u64,
    pub processing: Duration,
    pub punctuated: u64,
    pub commits: u64,
    pub committing: Duration,
    pub rollbacks: u64,
    /// How often reading began elsewhere than where it had ended.
    pub offset_resets: u64,
    pub tasks_created: u64,
    pub tasks_closed: u64,
}

#[derive(Default)]
pub(super) struct Report {
    pub is_running: bool,
    pub has_handed_over: bool,
    pub tasks: Vec<TaskMetadata>,
    pub stalls: Vec<Stall>,
    pub metrics: Vec<(Kind, Metric)>,
}

/// Adds metrics that share tags.
struct Scope<'s> {
    metrics: &'s mut Vec<(Kind, Metric)>,
    tags: Vec<(&'static str, String)>,
}

impl Scope<'_> {
    fn with(&mut self, tag: &'static str, value: impl ToString) -> Scope<'_> {
        let tags = self
            .tags
            .iter()
            .cloned()
            .chain([(tag, value.to_string())])
            .collect();
        Scope {
            metrics: self.metrics,
            tags,
        }
    }

    fn counter(&mut self, group: &'static str, name: &'static str, value: f64) {
        self.metrics.push((
            Kind::Counter,
            Metric {
                group,
                name,
                tags: self.tags.clone(),
                value,
            },
        ));
    }

    fn gauge(&mut self, group: &'static str, name: &'static str, value: f64) {
        self.metrics.push((
            Kind::Gauge,
            Metric {
                group,
                name,
                tags: self.tags.clone(),
                value,
            },
        ));
    }
}

impl StreamThread {
    /// Returns the thread's state, tasks and metrics, which its instance shows until the next report.
    pub(super) fn report(&self) -> Report {
        let mut report = Report {
            is_running: self.is_running(),
            has_handed_over: self.has_handed_over(),
            stalls: self.stalls(),
            ..Report::default()
        };
        let mut thread = Scope {
            metrics: &mut report.metrics,
            tags: vec![("thread-id", self.name.clone())],
        };
        self.measure_thread(&mut thread);

        // A task for an input that only a newer version of the topology reads never runs here, and is left out.
        for (&id, role) in self
            .assigned
            .iter()
            .flatten()
            .filter(|(id, _)| !self.lacks_input_of(**id))
        {
            let mut task = thread.with("task-id", id);
            // The restorer has a role for a task only once the ends of its changelogs are known.
            let mut lag = self.restorer.role(id).map(|_| self.restorer.lag(id));
            let mut state = if *role == Role::Active {
                TaskState::Restoring
            } else {
                TaskState::Standby
            };
            if let Some(active) = self.active.get(&id) {
                // A table that has gained a store first fills it from its topic, up to the committed
                // offset. That counts as restoring, and the rest of the fill is the lag.
                if !active.is_filling() {
                    state = TaskState::Running;
                }
                let fills = active.inputs.iter().filter_map(|input| input.fill.as_ref());
                lag = Some(
                    fills
                        .map(|fill| (fill.committed.offset - fill.next).max(0))
                        .sum(),
                );
                self.measure_task(&mut task, active);
            }
            if let Some(lag) = lag {
                task.gauge(TASK, "restore-remaining-records-total", lag as f64);
            }

            report.tasks.push(TaskMetadata {
                id,
                thread: self.name.clone(),
                state,
                lag,
            });
        }
        report
    }

    fn measure_thread(&self, thread: &mut Scope<'_>) {
        let totals = &self.totals;
        thread.gauge(THREAD, "thread-start-time", totals.started_at_ms as f64);
        thread.counter(THREAD, "process-total", totals.processed as f64);
        thread.counter(THREAD, "punctuate-total", totals.punctuated as f64);
        thread.counter(THREAD, "commit-total", totals.commits as f64);
        thread.counter(THREAD, "task-created-total", totals.tasks_created as f64);
        thread.counter(THREAD, "task-closed-total", totals.tasks_closed as f64);

        thread.counter(
            OWN,
            "process-seconds-total",
            totals.processing.as_secs_f64(),
        );
        thread.counter(OWN, "commit-seconds-total", totals.committing.as_secs_f64());
        thread.counter(OWN, "rollbacks-total", totals.rollbacks as f64);
        thread.counter(OWN, "offset-resets-total", totals.offset_resets as f64);
        thread.counter(OWN, "restored-records-total", self.restorer.restored as f64);

        // A holder is the slowest of the input partitions that a window behind a repartition topic waits for.
        for holder in self.watermarks.distinct_holders() {
            let mut topic = thread.with("topic", &holder.partition.topic);
            let mut partition = topic.with("partition", holder.partition.partition);
            partition.gauge(OWN, "time-held-back-ms", holder.behind_ms as f64);
        }

        for (topic, (records, bytes)) in &self.sender.produced {
            let mut topic = thread.with("topic", topic);
            topic.counter(TOPIC, "records-produced-total", *records as f64);
            topic.counter(TOPIC, "bytes-produced-total", *bytes as f64);
        }
    }

    fn measure_task(&self, task: &mut Scope<'_>, active: &ActiveTask) {
        let graph = &active.task.graph;
        task.counter(TASK, "process-total", active.processed as f64);
        task.counter(
            TASK,
            "dropped-records-total",
            active.task.dropped_records() as f64,
        );
        task.gauge(TASK, "active-buffer-count", active.task.buffered() as f64);
        task.gauge(TASK, "cache-size-bytes-total", active.cached_bytes() as f64);

        // These two sum up how far each record was behind stream time, and behind the wall clock.
        task.counter(
            OWN,
            "lateness-seconds-total",
            active.task.lateness_ms / 1000.0,
        );
        task.counter(
            OWN,
            "e2e-latency-seconds-total",
            active.task.age_ms / 1000.0,
        );
        // Keys with another schema id than earlier ones may be on the wrong partition.
        task.counter(
            OWN,
            "other-key-schema-records-total",
            graph.key_schemas.borrow().others as f64,
        );
        // These are stream records behind a repartition topic that were joined with a much newer row of a table.
        task.counter(
            OWN,
            "newer-row-joins-total",
            graph.newer_row_joins.get() as f64,
        );
        task.counter(
            OWN,
            "future-records-total",
            graph.future_records.get() as f64,
        );
        task.counter(
            OWN,
            "eager-late-records-total",
            graph.eager_late_records.get() as f64,
        );
        task.gauge(OWN, "stream-time-ms", graph.stream_time.get() as f64);

        // Sources do not count their records, so the filter leaves them out, along with operators that have had none.
        for node in graph.nodes.iter().filter(|node| node.processed.get() > 0) {
            let mut scope = task.with("processor-node-id", &node.name);
            scope.counter(NODE, "process-total", node.processed.get() as f64);
        }
        for input in &active.inputs {
            let mut topic = task.with("topic", &input.partition.topic);
            topic.counter(
                TOPIC,
                "records-consumed-total",
                input.consumed_records as f64,
            );
            topic.counter(TOPIC, "bytes-consumed-total", input.consumed_bytes as f64);
            if let Some(clock) = input.main_clock() {
                topic.gauge(OWN, "watermark-ms", clock.time().time as f64);
            }
            if let Some((end, position)) = self
                .consumer
                .high_watermark(&input.partition)
                .zip(input.position(&active.task))
            {
                topic.gauge(OWN, "records-lag", (end - position).max(0) as f64);
            }
        }

        for store in &graph.stores {
            measure_store(&mut task.with("state-id", &store.spec.name), store);
        }
    }
}

fn measure_store(scope: &mut Scope<'_>, store: &Rc<StoreSlot>) {
    scope.gauge(OWN, "held-rows", store.held_rows() as f64);
    scope.gauge(OWN, "spilled-rows", store.spilled_rows() as f64);
    if let Contents::Changes(buffer) = &*store.contents.borrow() {
        scope.gauge(
            OWN,
            "suppression-buffer-count",
            buffer.rows.size().records as f64,
        );
        scope.gauge(
            OWN,
            "suppression-buffer-size",
            buffer.rows.size().bytes as f64,
        );
        return;
    }

    scope.counter(OWN, "store-gets-total", store.gets.get() as f64);
    scope.counter(OWN, "store-puts-total", store.puts.get() as f64);
    scope.gauge(STATE, "estimate-num-keys", store.approximate_len() as f64);
    scope.gauge(STATE, "uncommitted-bytes", store.unsaved_bytes() as f64);
}

impl Application {
    /// Returns all metrics, sorted by group and name.
    pub(super) fn metrics(&self) -> Vec<Metric> {
        self.typed_metrics()
            .into_iter()
            .map(|(_, metric)| metric)
            .collect()
    }

    /// Returns all metrics in Prometheus' text format, named as its JMX exporter names Kafka's.
    pub(super) fn exposition(&self) -> String {
        let mut page = Page::default();
        let mut family = None;
        for (kind, metric) in self.typed_metrics() {
            let Metric {
                group,
                name,
                tags,
                value,
            } = metric;

            // The metrics are sorted, so those of one family follow each other.
            if family != Some((group, name)) {
                family = Some((group, name));
                let prefix = if group == OWN { "" } else { "kafka-streams-" };
                page.family(
                    &format!("{prefix}{group}-{name}").replace('-', "_"),
                    kind,
                    /* help */ "",
                );
            }

            let names = Vec::from_iter(tags.iter().map(|(tag, _)| tag.replace('-', "_")));
            let labels = names
                .iter()
                .zip(&tags)
                .map(|(name, (_, text))| (name.as_str(), text.as_str()));
            page.sample(&Vec::from_iter(labels), &value);
        }
        page.into_string()
    }

    /// Returns the instance's own metrics and those of each thread's last report, sorted by group and name.
    fn typed_metrics(&self) -> Vec<(Kind, Metric)> {
        let mut metrics = Vec::new();
        let state = *self.state.borrow();
        // The board is the state that the threads share under a lock.
        self.read(|board| {
            let mut client = Scope {
                metrics: &mut metrics,
                tags: vec![("client-id", self.client_id())],
            };
            client.gauge("stream-metrics", "client-state", f64::from(state as u8));
            client.gauge(
                "stream-metrics",
                "alive-stream-threads",
                board.threads.len() as f64,
            );
            client.gauge(
                "stream-metrics",
                "failed-stream-threads",
                board.failed_threads as f64,
            );

            // A stall is a wait of a thread or task that has lasted unusually long.
            let stalls = self.stalls(board);
            client.gauge(OWN, "stalls", stalls.len() as f64);
            let mut longest = BTreeMap::new();
            for stall in stalls {
                let known = longest.entry(stall.cause()).or_insert(Duration::ZERO);
                *known = stall.duration().max(*known);
            }
            for (cause, duration) in longest {
                let mut scope = client.with("cause", cause);
                scope.gauge(OWN, "stalled-seconds", duration.as_secs_f64());
            }

            metrics.extend(
                board
                    .threads
                    .values()
                    .flat_map(|thread| thread.report.metrics.iter().cloned()),
            );
        });

        metrics.sort_by_key(|(_, metric)| (metric.group, metric.name));
        metrics
    }
}
