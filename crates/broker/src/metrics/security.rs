//! Failed logins and administrative changes.

use super::exposition::{Kind, Page};
use crate::security::audit::AuditLog;

pub(super) fn write(page: &mut Page, audit: &AuditLog) {
    let logins = audit.failed_logins.counts();
    let changes = audit.changes.counts();
    let name = "kafka_server_socket_server_metrics_failed_authentication_total";
    page.counter(
        name,
        "Failed authentications and TLS handshakes.",
        logins.values().sum::<u64>(),
    );

    let families = [
        (
            "klamm_failed_logins_total",
            "Failed authentications and TLS handshakes, by listener.",
            "listener",
            logins,
        ),
        (
            "klamm_administrative_requests_total",
            "Administrative requests that change the cluster.",
            "request",
            changes,
        ),
    ];
    for (name, help, label, counts) in families {
        let mut family = page.family(name, Kind::Counter, help);
        for ((value, address), count) in counts {
            // The number of series is bounded, and the addresses beyond it are counted together.
            let address = address.map_or_else(|| "other".to_owned(), |address| address.to_string());
            family.sample(&[(label, &value), ("address", &address)], count);
        }
    }
}
