//! Metrics that clients push (KIP-714), shown beside the broker's own.
//!
//! Clients are asked for cumulative values, so only the last value of a series is kept. A client that only asks
//! for its subscription leaves no state behind.

mod pushes;
mod series;
mod subscriptions;

use klamm_protocol::{ErrorCode, Uuid};
use parking_lot::Mutex;

use self::pushes::{Push, Pushes};
pub(crate) use self::subscriptions::Subscription;
use self::subscriptions::Subscriptions;
use super::exposition::{Page, shortened};
use crate::node::Node;
use crate::security::peer::Peer;

/// The client that sent a request, and the node that got it.
pub(crate) struct Pusher<'r> {
    pub(crate) node: &'r Node,
    pub(crate) peer: &'r Peer,
    pub(crate) client_id: &'r str,
}

#[derive(Default)]
pub(crate) struct ClientMetrics {
    subscriptions: Mutex<Subscriptions>,
    pushes: Mutex<Pushes>,
}

impl ClientMetrics {
    /// Returns the subscription of the client that sent a request.
    pub(crate) fn subscription(&self, pusher: &Pusher<'_>, instance: Uuid) -> Subscription {
        let mut client = identity(pusher, instance);
        let address = pusher.peer.address;
        client.push((
            "client_source_address",
            address.ip().to_canonical().to_string(),
        ));
        client.push(("client_source_port", address.port().to_string()));

        let mut subscriptions = self.subscriptions.lock();
        subscriptions.follow(&pusher.node.image().configs);
        subscriptions.of(&client)
    }

    pub(crate) fn is_too_early(
        &self,
        instance: Uuid,
        subscription: &Subscription,
        now_ms: i64,
    ) -> bool {
        self.pushes
            .lock()
            .is_too_early(instance, subscription.interval_ms.into(), now_ms)
    }

    /// Replaces a client's series by those of `metrics`, an uncompressed OTLP `MetricsData`.
    pub(crate) fn push(
        &self,
        pusher: &Pusher<'_>,
        instance: Uuid,
        subscription: &Subscription,
        metrics: &[u8],
    ) -> Result<(), ErrorCode> {
        let series =
            series::decode(metrics, subscription).map_err(|_| ErrorCode::INVALID_RECORD)?;
        let mut client = identity(pusher, instance);
        client.push((
            "client_principal",
            pusher.peer.session.client().principal.to_string(),
        ));

        let at_ms = pusher.node.environment().clock.monotonic_ms();
        self.pushes.lock().keep(
            instance,
            Push {
                client,
                series,
                subscription_id: subscription.id(),
                at_ms,
                interval_ms: subscription.interval_ms.into(),
            },
        );
        Ok(())
    }

    pub(super) fn write(&self, page: &mut Page, now_ms: i64) {
        let current = self.pushes.lock().current(now_ms);
        page.gauge(
            "kafka_server_client_metrics_instance_count",
            "Clients whose pushed telemetry metrics are exported by this broker.",
            current.len(),
        );
        let help =
            "Client telemetry pushes that were dropped because the broker's limit was reached.";
        page.counter(
            "klamm_client_metrics_dropped_total",
            help,
            self.pushes.lock().dropped,
        );
        pushes::write(page, &current);
    }
}

fn identity(pusher: &Pusher<'_>, instance: Uuid) -> Vec<(&'static str, String)> {
    let software = pusher.peer.software.get().cloned().unwrap_or_default();
    vec![
        ("client_id", shortened(pusher.client_id).to_owned()),
        ("client_instance_id", instance.to_string()),
        ("client_software_name", software.name),
        ("client_software_version", software.version),
    ]
}
