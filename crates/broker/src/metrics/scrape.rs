//! One scrape: everything, read from where it lives.

use std::sync::Arc;

use super::cluster::ClusterSample;
use super::coordination;
use super::exposition::{Kind, Page};
use super::groups::GroupSamples;
use super::lag::LagQuery;
use super::partitions::ReplicaSamples;
use super::process::ProcessSample;
use super::quorum;
use super::shares::ShareSamples;
use super::traffic;
use crate::dropped_lines::DroppedLines;
use crate::environment::Stopped;
use crate::limits::METRICS_TOPICS_MAX;
use crate::metrics::Metrics;
use crate::replicas::traffic::TrafficSample;

/// Fills a page. The parts that take as long as there are partitions and offsets run on a helper thread.
pub(super) async fn fill(metrics: Arc<Metrics>, mut page: Page) -> Stopped<Page> {
    let environment = metrics.node().environment().clone();
    let coordinators = metrics.coordinators.clone();
    let sample = move || {
        let groups = GroupSamples::of(coordinators.groups());
        let shares = ShareSamples::of(&coordinators);
        let offsets = groups.offsets().iter().chain(shares.offsets());
        let query = LagQuery::new(&coordinators.node().image(), offsets);
        (groups, shares, query)
    };
    let (mut groups, mut shares, query) = environment.blocking(sample).await?;
    let lags = query.run(metrics.replicas()).await;

    let filled = environment.blocking(move || {
        for sample in groups.offsets_mut().iter_mut().chain(shares.offsets_mut()) {
            lags.fill(sample);
        }
        write(&mut page, &metrics, &groups, &shares);
        page
    });
    filled.await
}

fn write(page: &mut Page, metrics: &Metrics, groups: &GroupSamples, shares: &ShareSamples) {
    let image = metrics.node().image();
    let hosted = metrics.replicas().hosted();
    write_process(page, metrics);
    write_broker(page, metrics);
    write_disk_space(page, metrics);
    metrics.requests.write(page);
    metrics.phases.write(page);
    super::workers::write(page, metrics);
    super::users::write(page, &metrics.node().open_connections().users());
    let topics_omitted = write_traffic(page, metrics);

    let replicas = ReplicaSamples::of(&image, &hosted, metrics.node().node_id());
    replicas.write(page);
    ClusterSample::of(&image).write(
        page,
        metrics.replicas().controller_client().handle().leader_id() == metrics.node().node_id(),
    );
    quorum::write(page, metrics);

    let leaders_omitted = super::topics::write(page, metrics.replicas());
    super::condition::write(page, metrics);
    super::copies::write(page, metrics);
    super::balancer::write(page, metrics);
    super::backups::write(page, metrics);
    groups.write(page);
    coordination::write(page, metrics);
    shares.write(page, metrics);
    super::tier::write(page, metrics);
    super::security::write(page, metrics.security.audit());

    let help = "Number of topics, partitions or other entities whose time series are omitted because the metrics \
        endpoint's series limit was reached.";
    let mut omitted = page.family("klamm_metrics_omitted", Kind::Gauge, help);
    omitted.sample(&[("of", "topics")], topics_omitted);
    omitted.sample(
        &[("of", "partitions")],
        // Both lists have the partitions that are led here, so a sum could count one twice.
        replicas.omitted().max(leaders_omitted),
    );
    omitted.sample(
        &[("of", "committed_offsets")],
        groups.omitted() + shares.omitted(),
    );
    omitted.sample(
        &[("of", "lags")],
        groups.unknown_lags() + shares.unknown_lags(),
    );

    // These are the metrics that clients have pushed (KIP-714).
    metrics
        .clients()
        .write(page, metrics.node().environment().clock.monotonic_ms());
}

fn write_process(page: &mut Page, metrics: &Metrics) {
    let mut info = page.family("klamm_build_info", Kind::Gauge, "The version, in a label.");
    info.sample(&[("version", env!("CARGO_PKG_VERSION"))], 1);
    let started_seconds = metrics.started_ms as f64 / 1000.0;
    page.gauge(
        "process_start_time_seconds",
        "When the broker started, in seconds since 1970.",
        started_seconds,
    );
    ProcessSample::take().write(page);

    let help = "Log lines that were dropped because standard error was not being read.";
    let mut family = page.family("klamm_log_lines_dropped_total", Kind::Counter, help);
    let dropped = DroppedLines::total();
    family.sample(&[("log", "audit")], dropped.audit);
    family.sample(&[("log", "other")], dropped.other);
}

fn write_broker(page: &mut Page, metrics: &Metrics) {
    let help = "1 starting, 3 running, 7 shutting down.";
    page.gauge(
        "kafka_server_kafkaserver_brokerstate",
        help,
        broker_state(metrics),
    );

    let connections = &metrics.connections;
    let help = "Connections that are open.";
    page.gauge(
        "kafka_server_socket_server_metrics_connection_count",
        help,
        connections.open(),
    );
    let help = "Open connections that count towards the connection limit.";
    page.gauge("klamm_connections_used", help, connections.limited());
    let help = "Connection limit; once it is reached, new clients have to wait.";
    page.gauge("klamm_connections_max", help, metrics.connections_max());
    let help =
        "Number of other nodes that rejected this node's most recent authentication attempt.";
    let login_failures = metrics.node().condition().login_failures().len();
    page.gauge("klamm_peer_login_failures", help, login_failures);
    let help = "Connections accepted.";
    page.counter(
        "kafka_server_socket_server_metrics_connection_creation_total",
        help,
        connections.accepted(),
    );
    let help = "Connections that have ended.";
    page.counter(
        "kafka_server_socket_server_metrics_connection_close_total",
        help,
        connections.closed(),
    );
    let help = "Connections rejected because a limit was reached.";
    page.counter(
        "klamm_connections_refused_total",
        help,
        connections.refused(),
    );

    let help = "Incremental fetch sessions.";
    let sessions = metrics.replicas().fetch_sessions().len();
    page.gauge(
        "kafka_server_fetchsessioncache_numincrementalfetchsessions",
        help,
        sessions,
    );

    let directories = metrics.replicas().log_dirs().directories();
    let offline = directories
        .iter()
        .filter(|directory| !directory.is_online())
        .count();
    page.gauge(
        "kafka_log_logmanager_offlinelogdirectorycount",
        "Number of offline log directories.",
        offline,
    );

    let help = "1 if the log directory is offline.";
    let mut family = page.family(
        "kafka_log_logmanager_logdirectoryoffline",
        Kind::Gauge,
        help,
    );
    for directory in directories {
        let path = directory.path().display().to_string();
        family.sample(&[("logDirectory", &path)], u8::from(!directory.is_online()));
    }
}

fn write_disk_space(page: &mut Page, metrics: &Metrics) {
    let help = "Fraction of a log directory's volume that is free, from 0 to 1.";
    let mut family = page.family("klamm_log_directory_free_ratio", Kind::Gauge, help);
    for directory in metrics
        .replicas()
        .log_dirs()
        .directories()
        .iter()
        .filter(|directory| directory.is_online())
    {
        if let Ok(space) = metrics.node().environment().disk.space(directory.path()) {
            let ratio = space.usable_bytes as f64 / space.total_bytes.max(1) as f64;
            family.sample(
                &[("logDirectory", &directory.path().display().to_string())],
                ratio,
            );
        }
    }
}

/// Kafka's numbers for the stages of a broker's life.
fn broker_state(metrics: &Metrics) -> u8 {
    const STARTING: u8 = 1;
    const RUNNING: u8 = 3;
    const SHUTTING_DOWN: u8 = 7;

    let image = metrics.node().image();
    if *metrics.node().stopping().borrow() {
        return SHUTTING_DOWN;
    }
    let registration = image.cluster.broker(metrics.node().node_id());
    let is_running = registration.is_some_and(|broker_here| {
        broker_here.epoch == metrics.node().epoch() && !broker_here.fenced
    });
    if is_running { RUNNING } else { STARTING }
}

/// Writes the traffic of all topics and of each that has any. Returns how many topics are left out.
fn write_traffic(page: &mut Page, metrics: &Metrics) -> usize {
    let mut topics = metrics.replicas().topic_traffic().samples();
    let omitted = topics.len().saturating_sub(METRICS_TOPICS_MAX);
    topics.truncate(METRICS_TOPICS_MAX);
    traffic::write(page, TrafficSample::of(&metrics.traffic), &topics);
    super::racks::write(page, metrics, &topics);
    omitted
}
