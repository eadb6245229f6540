//! Monitoring over HTTP: counters of requests and traffic, gauges of state, health and readiness.
//!
//! Requests are counted in a few relaxed atomic additions on counters of the thread they are handled on,
//! found by index: no lock, no look-up by label, no allocation. All other values are read from their owners
//! at each scrape, on a helper thread. Names and labels are those that Kafka's JMX metrics get from the usual
//! exporter configuration, so dashboards keep working; `docs/reference/metrics.md` lists them.
//!
//! Invariants:
//! - Counters never go back while the process lives, except those of a topic that is deleted.
//! - The series that grow with topics, partitions or groups are bounded ([`crate::limits`]), and what is left
//!   out is counted.

mod backups;
mod balancer;
mod clients;
mod cluster;
mod condition;
mod coordination;
mod copies;
mod exposition;
mod facts;
mod groups;
mod health;
mod http;
mod lag;
mod latency;
mod logins;
mod otlp;
mod partitions;
mod phases;
mod process;
mod quorum;
mod racks;
mod requests;
mod scrape;
mod security;
mod server;
mod shares;
mod tier;
mod topics;
mod traffic;
mod users;
mod window;
mod workers;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use klamm_protocol::{ApiKey, ErrorCode};

pub(crate) use clients::Pusher;
pub(crate) use exposition::shortened;
pub(crate) use facts::{FACTS, Fact};
pub(crate) use health::{needs_restart, readiness_problems};
pub use otlp::{Sampling, Telemetry};
pub(crate) use phases::PhaseTimes;
pub(crate) use server::serve;

use clients::ClientMetrics;
use otlp::Spans;
use phases::Phases;
use requests::RequestCounters;
use window::Window;

use crate::connection_count::ConnectionCount;
use crate::coordinators::Coordinators;
use crate::node::{Distance, Node};
use crate::replicas::Replicas;
use crate::replicas::traffic::Traffic;
use crate::security::Security;
use crate::share::SharedPartitions;
use crate::tier::Tier;

/// All counters of a broker, and the parts that a scrape reads.
pub(crate) struct Metrics {
    coordinators: Arc<Coordinators>,
    shared_partitions: Arc<SharedPartitions>,
    tier: Option<Tier>,
    connections: Arc<ConnectionCount>,
    security: Arc<Security>,
    requests: RequestCounters,
    phases: Phases,
    worker_window: Window<1>,
    quorum_window: Window<4>,
    /// Of all topics together, by thread.
    traffic: Box<[Traffic]>,
    started_ms: i64,
    started_monotonic_ms: i64,
    clients: ClientMetrics,
    backup_reports: parking_lot::Mutex<backups::Reports>,
    /// Set if requests are traced.
    spans: OnceLock<Arc<Spans>>,
}

impl Metrics {
    fn connections_max(&self) -> usize {
        let node = self.node();
        crate::connection_count::connections_max(node.environment(), &node.config())
    }

    /// Returns counters for each of the node's threads, so that they do not get in each other's way.
    pub(crate) fn new(
        coordinators: Arc<Coordinators>,
        shared_partitions: Arc<SharedPartitions>,
        tier: Option<Tier>,
        connections: Arc<ConnectionCount>,
        security: Arc<Security>,
    ) -> Self {
        let environment = coordinators.node().environment();
        let threads = environment.executors.workers() + 1;
        let started_ms = environment.clock.now_ms();
        let traffic = (0..threads).map(|_| Traffic::default()).collect();
        let started_monotonic_ms = coordinators.node().environment().clock.monotonic_ms();
        Self {
            coordinators,
            shared_partitions,
            tier,
            connections,
            security,
            requests: RequestCounters::new(threads),
            phases: Phases::default(),
            worker_window: Window::default(),
            quorum_window: Window::default(),
            traffic,
            started_ms,
            started_monotonic_ms,
            clients: ClientMetrics::default(),
            backup_reports: Default::default(),
            spans: OnceLock::new(),
        }
    }

    fn node(&self) -> &Node {
        self.coordinators.node()
    }

    fn uptime_ms(&self) -> i64 {
        self.node().environment().clock.monotonic_ms() - self.started_monotonic_ms
    }

    fn replicas(&self) -> &Arc<Replicas> {
        self.coordinators.replicas()
    }

    pub(crate) fn clients(&self) -> &ClientMetrics {
        &self.clients
    }

    /// `None` unless requests are traced.
    pub(crate) fn spans(&self) -> Option<&Arc<Spans>> {
        self.spans.get()
    }

    /// Counts a request that has arrived.
    pub(crate) fn received(&self, api: ApiKey, version: i16) {
        self.requests.received(thread_number(), api, version);
    }

    /// Counts an answer, which reports `error_codes` and took `elapsed`.
    pub(crate) fn answered(&self, api: ApiKey, elapsed: Duration, error_codes: &[ErrorCode]) {
        self.requests.answered(thread_number(), api, elapsed);
        self.requests.failed(api, error_codes);
    }

    /// Records the phases of a sampled request.
    pub(crate) fn timed(&self, api: ApiKey, is_follower: bool, times: PhaseTimes) {
        self.phases.record(api, is_follower, times);
    }

    /// Counts a read that has failed on this broker's disk. `partition` has its partition's counters.
    pub(crate) fn failed_to_read(&self, partition: &Traffic) {
        partition.add_failed_read();
        self.traffic[thread_number() % self.traffic.len()].add_failed_read();
    }

    /// Counts records that were appended. `partition` has their partition's counters.
    pub(crate) fn produced(
        &self,
        partition: &Traffic,
        producer: Distance,
        records: u64,
        bytes: u64,
    ) {
        partition.add_in(records, bytes);
        partition.place_in(producer, bytes);
        self.traffic[thread_number() % self.traffic.len()].add_in(records, bytes);
    }

    /// A batch was refused. `partition` has the counters of its partition, if that is here.
    pub(crate) fn refused(&self, partition: Option<&Traffic>, bytes: u64) {
        if let Some(partition) = partition {
            partition.add_refused(bytes);
        }
        self.traffic[thread_number() % self.traffic.len()].add_refused(bytes);
    }

    /// Counts records that are sent to a consumer. `partition` has their partition's counters.
    pub(crate) fn fetched(&self, partition: &Traffic, consumer: Distance, bytes: u64) {
        partition.add_out(bytes);
        partition.place_out(consumer, bytes);
        self.traffic[thread_number() % self.traffic.len()].add_out(bytes);
    }
}

/// The current thread's number, counted from 0 in the order in which threads first ask.
fn thread_number() -> usize {
    use std::sync::atomic::{AtomicUsize, Ordering};
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static NUMBER: usize = NEXT.fetch_add(1, Ordering::Relaxed);
    }
    NUMBER.with(|number| *number)
}
