//! Groups of every protocol, share sessions and transactions.

use std::collections::BTreeMap;
use std::convert::Infallible;

use klamm_coordinator::TransactionState;
use klamm_protocol::messages::ListGroupsRequest;

use super::exposition::{Kind, Page};
use crate::metrics::Metrics;

/// The gauge of each protocol whose coordinator assigns, with its states.
const PROTOCOLS: [(&str, &str, &[&str]); 3] = [
    (
        "consumer",
        "kafka_server_group_coordinator_metrics_consumer_group_count",
        &["Empty", "Assigning", "Reconciling", "Stable"],
    ),
    (
        "share",
        "kafka_server_group_coordinator_metrics_share_group_count",
        &["Empty", "Stable"],
    ),
    (
        "streams",
        "kafka_server_group_coordinator_metrics_streams_group_count",
        &["Empty", "NotReady", "Assigning", "Reconciling", "Stable"],
    ),
];

pub(super) fn write(page: &mut Page, metrics: &Metrics) {
    write_groups(page, metrics);
    write_transactions(page, metrics);
    let sessions = metrics.shared_partitions.sessions().len();
    page.gauge(
        "kafka_server_sharesessioncache_sharesessionscount",
        "Share sessions.",
        sessions,
    );
}

fn write_groups(page: &mut Page, metrics: &Metrics) {
    // Groups are counted by protocol, and then by state. A shard that is still loading has an error, and counts none.
    let mut counts: BTreeMap<String, BTreeMap<String, usize>> = BTreeMap::new();
    let Ok(_) = metrics.coordinators.groups().read_all(|shard| {
        for group in shard
            .list_groups(&ListGroupsRequest::default())
            .unwrap_or_default()
        {
            let states = counts.entry(group.group_type.into_owned()).or_default();
            *states.entry(group.group_state.into_owned()).or_default() += 1;
        }
        Ok::<_, Infallible>(())
    });

    let name = "kafka_server_group_coordinator_metrics_group_count";
    let mut family = page.family(name, Kind::Gauge, "Groups coordinated here.");
    for protocol in ["classic", "consumer", "share", "streams"] {
        let count: usize = counts
            .get(protocol)
            .map_or(0, |states| states.values().sum());
        family.sample(&[("protocol", protocol)], count);
    }

    for (protocol, name, states) in PROTOCOLS {
        let mut family = page.family(
            name,
            Kind::Gauge,
            &format!("Number of groups that use the {protocol} protocol, by state."),
        );
        for state in states {
            let count = counts.get(protocol).and_then(|counts| counts.get(*state));
            family.sample(&[("state", state)], count.unwrap_or(&0));
        }
    }
}

fn write_transactions(page: &mut Page, metrics: &Metrics) {
    use TransactionState::{Ongoing, PrepareAbort, PrepareCommit};
    let mut counts = BTreeMap::from(TransactionState::ALL.map(|state| (state, 0_usize)));
    let now_ms = metrics.node().environment().clock.now_ms();
    let mut age_ms_max = 0;
    let Ok(_) = metrics.coordinators.transactions().read_all(|shard| {
        // A shard that is not active has an error, and counts none.
        for transaction in shard.list().into_iter().flatten() {
            *counts.entry(transaction.state).or_default() += 1;
            if matches!(transaction.state, Ongoing | PrepareCommit | PrepareAbort) {
                age_ms_max = now_ms.saturating_sub(transaction.start_ms).max(age_ms_max);
            }
        }
        Ok::<_, Infallible>(())
    });

    let mut family = page.family(
        "klamm_transactional_ids",
        Kind::Gauge,
        "Transactional ids by state.",
    );
    for (state, count) in counts {
        family.sample(&[("state", state.name())], count);
    }

    let help = "Age of the oldest transaction that has not completed.";
    page.gauge(
        "klamm_transaction_age_seconds_max",
        help,
        age_ms_max as f64 / 1000.0,
    );
}
