//! Producers and consumers of librdkafka, Java and franz-go on a topic of their own, and how long faults stop
//! them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use klamm_client::{Admin, NewTopic};
use klamm_peers::failover::Clients;

use crate::draw::Kind;
use crate::failure::{Failure, Result};

const TOPIC: &str = "foreign-clients";

pub(crate) struct ForeignClients {
    clients: Clients,
    cycle_began: Instant,
    /// Pauses by kind of fault and client.
    pauses: BTreeMap<(String, &'static str), Vec<Duration>>,
}

impl ForeignClients {
    /// Creates the topic, and waits until every client works.
    pub(crate) async fn start(admin: &Admin, bootstrap: String) -> Result<Self> {
        let topic = NewTopic {
            partitions: Some(1),
            replication_factor: Some(3),
            ..NewTopic::new(TOPIC)
        };
        for (name, created) in admin.create_topics(&[topic], false).await? {
            created.map_err(|refusal| Failure::new(format!("topic {name}: {refusal}")))?;
        }
        let clients = blocking(move || Clients::start(&bootstrap, TOPIC)).await?;
        Ok(Self {
            clients,
            cycle_began: Instant::now(),
            pauses: BTreeMap::new(),
        })
    }

    /// Waits until every client is back after a fault, and notes its pause.
    pub(crate) async fn end_cycle(mut self, kind: Kind) -> Result<Self> {
        blocking(move || {
            for (name, pause) in Clients::names().zip(self.clients.pauses_since(self.cycle_began)?)
            {
                self.pauses
                    .entry((kind.to_string(), name))
                    .or_default()
                    .push(pause);
            }
            self.cycle_began = Instant::now();
            Ok(self)
        })
        .await
    }

    /// Ends the clients and prints their pauses.
    pub(crate) fn finish(self) {
        println!(
            "\n{:<10} {:<22} {:>12}  {:>13}",
            "FAULT", "CLIENT", "MEDIAN PAUSE", "LONGEST PAUSE"
        );
        for ((kind, client), mut pauses) in self.pauses {
            pauses.sort();
            let [median, longest] =
                [pauses.len() / 2, pauses.len() - 1].map(|at| pauses[at].as_secs_f64());
            println!("{kind:<10} {client:<22} {median:>10.2} s  {longest:>11.2} s");
        }
    }
}

/// Runs `work` on another thread, since the proxies between the nodes run on this one.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> std::result::Result<T, String> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|panic| Err(panic.to_string()));
    done.map_err(Failure::new)
}
