//! Carries out a round that fetches a backlog over several connections to the source's leader.
//!
//! Each round also fetches the partitions that have caught up, so they never wait for more than a round.

use futures_util::future::{join_all, try_join_all};
use klamm_client::BrokerConnection;
use klamm_client::unstable::{Fetch, Fetched};
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;

use super::fetch_session::{FetchSession, Purpose};
use super::window::Plan;
use crate::Mirror;
use crate::cluster::site::Site;
use crate::error::Error;
use crate::limits::{SPARE_CONNECTION_IDLE, SPREAD_FETCHES_MAX};

/// The answer to one fetch of a round.
pub(crate) struct Answer {
    pub(crate) fetched: Fetched,
    pub(crate) purpose: Purpose,
}

/// A round for which there are connections and memory.
pub(crate) struct Spread<'m> {
    pub(crate) plan: Plan,
    /// The round's part of the mirror's budget. It is held until the round's appends are committed.
    pub(crate) budget: SemaphorePermit<'m>,
}

/// A lane's further connections to the source's leader.
pub(crate) struct Spares {
    connections: Vec<BrokerConnection>,
    /// Falls to the connections that are open when the broker refuses another.
    count_max: usize,
    used_at: Instant,
}

impl Spares {
    pub(crate) fn new() -> Self {
        Self {
            connections: Vec::new(),
            count_max: SPREAD_FETCHES_MAX,
            used_at: Instant::now(),
        }
    }

    /// Prepares a round. `None` if the session's own fetch is next. It never waits for the budget.
    pub(crate) async fn prepare<'m>(
        &mut self,
        mirror: &'m Mirror,
        session: &FetchSession<'_>,
    ) -> Option<Spread<'m>> {
        if self.used_at.elapsed() > SPARE_CONNECTION_IDLE {
            *self = Self::new();
        }
        self.connections
            .retain(|connection| !connection.is_closed());

        let free = mirror.spread_budget.available_permits();
        let plan = session.plan(self.count_max.min(free))?;
        let fetches = plan.fetches();
        let budget = mirror.spread_budget.try_acquire_many(fetches as u32).ok()?;

        let leader_id = session.routes().next()?.source.leader?;
        self.connect(&mirror.source, leader_id, fetches).await;
        self.used_at = Instant::now();
        (self.connections.len() >= fetches).then_some(Spread { plan, budget })
    }

    async fn connect(&mut self, source: &Site, leader_id: i32, count: usize) {
        let mut opening = Vec::new();
        for _ in self.connections.len()..count {
            opening.push(source.admin.dedicated_connection(leader_id));
        }

        let mut refusal = None;
        for opened in join_all(opening).await {
            match opened {
                Ok(connection) => self.connections.push(connection),
                Err(error) => refusal = Some(error),
            }
        }
        if let Some(error) = refusal {
            self.count_max = self.connections.len();
            tracing::info!(
                "{}: cannot open an additional connection to catch up faster; continuing with the existing \
                 connections: {error}",
                source.name()
            );
        }
    }

    /// Sends the fetches of a prepared round at the same time. Returns the answers in their order.
    pub(crate) async fn fetch(
        &mut self,
        source: &Site,
        (own, rack): (&BrokerConnection, &str),
        fetches: Vec<(Fetch<'_>, Purpose)>,
    ) -> Result<Vec<Answer>, Error> {
        // The copies were compared with the source over the lane's own connection. Its answer proves that the
        // spares, which may be newer, do not lead to a broker that has restarted since.
        let mut asking = Vec::new();
        for (number, (fetch, purpose)) in fetches.into_iter().enumerate() {
            let connection = match number {
                0 => own,
                _ => self.connections.get(number - 1).unwrap_or(own),
            };
            asking.push(ask(source, connection, Fetch { rack, ..fetch }, purpose));
        }

        let answers = try_join_all(asking).await;
        if answers.is_err() {
            // The other fetches were given up, and their answers would hold up the next ones.
            self.connections.clear();
        }
        answers
    }
}

/// Sends one fetch, and fails if it is refused as a whole.
pub(crate) async fn ask(
    source: &Site,
    connection: &BrokerConnection,
    fetch: Fetch<'_>,
    purpose: Purpose,
) -> Result<Answer, Error> {
    let fetched = source.explain(fetch.read(connection, Vec::new()).await)?;
    Ok(Answer { fetched, purpose })
}
