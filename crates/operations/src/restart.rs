//! A rolling restart: the order of the nodes, and the waits that keep every partition available.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, BrokerConnection, ElectionType, TopicPartition};
use klamm_protocol::messages::ApiVersionsRequest;
use tokio::time::{Instant, sleep};

use crate::health::{self, Node, Picture};
use crate::stopping::{self, Harm, Others};

const LOOK: Duration = Duration::from_millis(500);
/// The cluster has to be healthy for this long, since a broker may still show the time before a restart.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// Returns the brokers and voters in the order of their restarts: controllers before brokers, and among the
/// controllers the active one last, so that the lead moves once.
pub fn order(picture: &Picture) -> Vec<Node> {
    let mut nodes = picture.nodes();
    nodes.retain(|node| node.is_broker || node.is_voter);
    nodes.sort_by_key(|node| (node.is_broker, node.id == picture.quorum.leader, node.id));
    nodes
}

/// Returns the partitions that cannot be written with `acks=all` while one of these brokers is down.
#[inline(never)]
pub fn interrupted<'a>(
    admin: &'a Admin,
    picture: &'a Picture,
    ids: &'a [i32],
) -> Operation<'a, Vec<TopicPartition>> {
    Box::pin(async move {
        let minimums = stopping::minimums(admin, picture).await?;

        let mut tight = BTreeSet::new();
        for id in ids {
            // A restart begins only when all replicas are in sync.
            let harm = Harm::judge(
                &picture.quorum,
                picture.partitions(),
                &minimums,
                *id,
                Others::CaughtUp,
            );
            tight.extend(harm.offline.into_iter().chain(harm.unwritable));
        }
        Ok(tight.into_iter().collect())
    })
}

/// Waits until the cluster has been healthy for a moment, with this many brokers. It never gives up
/// by itself. `waiting` is called with the problems, twice a second.
#[inline(never)]
pub fn until_healthy<'a>(
    admin: &'a Admin,
    brokers: usize,
    waiting: &'a mut (dyn FnMut(String) + Send),
) -> Operation<'a, ()> {
    Box::pin(async move {
        let mut healthy_since = None;
        loop {
            let problems = match health::check(admin, brokers).await {
                Ok(findings) => findings.problems(),
                // The node that was asked may be the one that restarts.
                Err(error) => vec![error.to_string()],
            };
            if !problems.is_empty() {
                healthy_since = None;
                waiting(problems.join(", "));
            } else if healthy_since.get_or_insert_with(Instant::now).elapsed() >= SETTLE_TIME {
                return Ok(());
            }
            sleep(LOOK).await;
        }
    })
}

/// Waits until a connection ends, which is the sign that its node has stopped. A command may return before its
/// node has stopped, or without having stopped it.
#[inline(never)]
pub fn until_closed(connection: &BrokerConnection) -> Operation<'_, ()> {
    Box::pin(async move {
        while connection.call(&versions_request()).await.is_ok() {
            sleep(LOOK).await;
        }
        Ok(())
    })
}

/// Gives all partitions their preferred leaders, and returns how many have changed theirs.
#[inline(never)]
pub fn restore_leaders(admin: &Admin) -> Operation<'_, usize> {
    Box::pin(async move {
        let outcomes = admin
            .elect_leaders(ElectionType::Preferred, None)
            .await
            .map_err(Error::from)?;
        Ok(outcomes
            .iter()
            .filter(|(_, outcome)| outcome.is_ok())
            .count())
    })
}

pub(crate) fn versions_request() -> ApiVersionsRequest<'static> {
    ApiVersionsRequest {
        client_software_name: "klamm".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..ApiVersionsRequest::default()
    }
}
