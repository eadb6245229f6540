//! The balancer beside a broker. It opens no connection until `klamm.balance.enable` is set, or a broker is drained.

use std::sync::Arc;

use klamm_broker::{BalancerStatus, Observer, Server};
use klamm_client::{Admin, AdminConfig, ClientConfig};
use klamm_config::BrokerConfig;
use klamm_net::{Network, TcpNetwork};
use klamm_operations::balance::Work;
use klamm_operations::balance::continuous::{self, Host};

/// Takes a sentence about the balancer's work, and whether it is a warning.
type Report = Box<dyn Fn(bool, &str) + Send + Sync>;

/// A client of its own broker, with that broker's identity. The simulation replaces the public fields.
pub struct Balancer {
    /// The settings of its client. The address and the login are always the broker's own.
    pub client: ClientConfig,
    /// The network that its client dials through.
    pub network: Arc<dyn Network>,
    /// Receives its events.
    pub report: Report,
    node_id: i32,
    observer: Observer,
}

impl Balancer {
    /// Returns the balancer of a broker that has started.
    pub fn beside(server: &Server) -> Self {
        Self {
            client: ClientConfig {
                client_id: "klamm-balancer".to_owned(),
                ..ClientConfig::default()
            },
            network: Arc::new(TcpNetwork),
            report: Box::new(log_event),
            node_id: server.node_id(),
            observer: server.observer(),
        }
    }

    /// Balances until the broker has stopped. Cancelling is safe: a successor finishes the moves that were begun.
    pub async fn run(self) {
        continuous::run(&self).await;
    }
}

impl Host for Balancer {
    fn node_id(&self) -> i32 {
        self.node_id
    }

    fn config(&self) -> Option<Arc<BrokerConfig>> {
        self.observer.config()
    }

    fn is_in_charge(&self) -> bool {
        self.observer.is_in_charge_of_balance()
    }

    fn connect(&self) -> Result<Admin, String> {
        let (address, security) = self.observer.own_way_in()?;
        let client = ClientConfig {
            bootstrap_servers: vec![address],
            security,
            ..self.client.clone()
        };
        Ok(Admin::with_network(
            AdminConfig { client },
            self.network.clone(),
        ))
    }

    fn report(&self, is_warning: bool, text: &str) {
        self.observer.keep_balancer_event(is_warning, text);
        (self.report)(is_warning, text);
    }

    fn publish(&self, work: &Work) {
        self.observer.update_balancer(|status, now_ms| {
            *status = BalancerStatus {
                plan: work.plan.clone(),
                steps_left: work.steps_left,
                bytes_left: work.bytes_left,
                steps_total: work.steps_total,
                failure: work.failure.clone(),
                notes: work.notes.clone(),
                looked_at_ms: now_ms,
            };
        });
    }
}

fn log_event(is_warning: bool, text: &str) {
    if is_warning {
        tracing::warn!(target: "klamm::events", "{text}")
    } else {
        tracing::info!(target: "klamm::events", "{text}")
    }
}
