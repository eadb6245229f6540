//! The traffic and the condition that Klamm's brokers report, as rates between two samples.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use klamm_client::Admin;
use klamm_operations::copies::{self, Survey};
use klamm_operations::nodes::{self, Answers, ClientTraffic, Condition, Counters};

use crate::problem::Result;

#[derive(Default)]
pub(crate) struct Nodes {
    pub(crate) conditions: Answers<Condition>,
    /// The damaged replicas and the scrubs of all brokers.
    pub(crate) copies: Survey,
    /// The number of all flaws of each broker, including those that `copies` does not list.
    pub(crate) flaw_counts: BTreeMap<i32, usize>,
    pub(crate) counters: Answers<Counters<ClientTraffic>>,
    /// The counters of each broker, from which the next sample takes its rates.
    totals: BTreeMap<i32, Totals>,
    /// Bytes of records in and out per second, by broker.
    pub(crate) traffic: BTreeMap<i32, [f64; 2]>,
    /// By user and client id, over all brokers.
    pub(crate) clients: BTreeMap<(String, String), Client>,
}

/// A broker's counters at one moment.
struct Totals {
    at_ms: i64,
    /// The broker's start.
    since_ms: i64,
    /// Bytes of records in and out.
    bytes: [u64; 2],
}

#[derive(Default)]
pub(crate) struct Client {
    /// Bytes in, bytes out and requests per second.
    pub(crate) rates: Option<[f64; 3]>,
    pub(crate) topics_written: BTreeSet<String>,
}

impl Nodes {
    /// Asks all brokers, and takes the rates since `before`. A broker whose answer is not `known`, because it has
    /// failed or is not Klamm's, gets no rates.
    pub(super) async fn read(admin: &Admin, before: &Self) -> Result<Self> {
        let (conditions, flaws, counters, topics) = tokio::try_join!(
            nodes::conditions(admin),
            copies::of_brokers(admin),
            nodes::client_traffic(admin),
            nodes::topic_traffic(admin)
        )?;
        let mut nodes = Self {
            conditions,
            copies: copies::survey(&flaws),
            flaw_counts: flaws
                .iter()
                .filter_map(|(id, answer)| Some((*id, answer.known()?.flaw_count)))
                .collect(),
            ..Self::default()
        };

        // A broker's traffic is the sum of its rows, which are by topic.
        for (id, now) in topics
            .iter()
            .filter_map(|(id, answer)| Some((*id, answer.known()?)))
        {
            let bytes = now.rows.iter().fold([0; 2], |[into, out], row| {
                [into + row.bytes_in, out + row.bytes_out]
            });
            let totals = Totals {
                at_ms: now.at_ms,
                since_ms: now.since_ms,
                bytes,
            };
            nodes.totals.insert(id, totals);

            // A restart resets the counters, so it gives no rate.
            if let Some(then) = before.totals.get(&id)
                && then.since_ms == now.since_ms
                && then.at_ms < now.at_ms
            {
                nodes
                    .traffic
                    .insert(id, rates(bytes, then.bytes, now.at_ms - then.at_ms));
            }
        }

        // A client's traffic is summed over the brokers.
        for (id, now) in counters
            .iter()
            .filter_map(|(id, answer)| Some((id, answer.known()?)))
        {
            let then = before.counters.get(id).and_then(|answer| answer.known());
            nodes.add_clients(
                now,
                then.filter(|then| then.since_ms == now.since_ms && then.at_ms < now.at_ms),
            );
        }
        Ok(Self { counters, ..nodes })
    }

    /// A row that is new may have counted for long, so it gets no rate before the next sample.
    fn add_clients(
        &mut self,
        now: &Counters<ClientTraffic>,
        then: Option<&Counters<ClientTraffic>>,
    ) {
        let figures = |row: &ClientTraffic| [row.bytes_in, row.bytes_out, row.requests];
        let old: HashMap<_, _> = then
            .iter()
            .flat_map(|counters| &counters.rows)
            .map(|row| ((&row.user, &row.client_id), row))
            .collect();

        for row in &now.rows {
            let client = self
                .clients
                .entry((row.user.clone(), row.client_id.clone()))
                .or_default();
            client
                .topics_written
                .extend(row.topics_written.iter().cloned());
            if let Some((then, old)) = then.zip(old.get(&(&row.user, &row.client_id))) {
                let own = rates(figures(row), figures(old), now.at_ms - then.at_ms);
                let sums = client.rates.get_or_insert_default();
                for (sum, rate) in sums.iter_mut().zip(own) {
                    *sum += rate;
                }
            }
        }
    }
}

fn rates<const N: usize>(now: [u64; N], then: [u64; N], ms: i64) -> [f64; N] {
    std::array::from_fn(|at| now[at].saturating_sub(then[at]) as f64 * 1000.0 / ms as f64)
}
