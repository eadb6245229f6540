//! The metadata quorum, and the cluster's feature levels.
//!
//! In a `Listing`, `by` gives the column before it a sort key, `minor` hides that column on a phone, and `or`
//! renders the table, or its argument if there are no rows.

use klamm_client::{Quorum, QuorumReplica};
use maud::{Html, html};

use crate::problem::{Problem, Result};
use crate::text::{count, known, list};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{cells, table};
use crate::view::time::ago;
use crate::view::{Page, Tone, badge, facts, live, section};
use crate::visit::Visit;

/// Five times Kafka's default `controller.quorum.fetch.timeout.ms`.
const SILENCE_MS_MAX: i64 = 10_000;

pub(super) async fn show(visit: &Visit) -> Result<Page> {
    let features = visit.cluster.admin.describe_features().await?;
    let quorum = match visit.cluster.forwarded.describe_quorum().await {
        Err(error) if Problem::from(error.clone()).status.is_server_error() => {
            let remedy =
                "Check that a majority of the controllers are running and can reach each other.";
            return Err(Problem::unavailable(format!(
                "The quorum is not responding: {error}. {remedy}"
            )));
        }
        quorum => quorum?,
    };

    let levels = features
        .finalized
        .iter()
        .map(|(name, level)| cells![name, level]);
    let content = html! {
        (facts(&[
            ("Leader", &known((quorum.leader >= 0).then_some(quorum.leader), |id| format!("Node {id}"))),
            ("Epoch", &quorum.leader_epoch),
            ("High watermark", &quorum.high_watermark),
            ("Voters", &quorum.voters.len()),
            ("Observers", &quorum.observers.len()),
        ]))
        (section("Nodes", nodes(visit, &quorum)))
        (section("Feature levels", table([Long("Feature"), Number("Level")], levels)))
    };
    Ok(Page::new("Metadata quorum", live("quorum", content)))
}

fn nodes(visit: &Visit, quorum: &Quorum) -> Html {
    // The leader reports -1 for a node whose log end it does not know.
    let end = |node: &QuorumReplica| Some(node.log_end_offset).filter(|end| *end >= 0);
    let lag = |node: &QuorumReplica| Some(leader(quorum, node).log_end_offset - end(node)?);
    // Numbers sort downwards. So the worst tone comes first, and negation puts the lowest id and the oldest fetch
    // first.
    Listing::new(visit, quorum.voters.iter().chain(&quorum.observers))
        .column(Short("Node"), |node| format!("Node {}", node.id))
        .by("id", |node| -node.id)
        .column(Short("Role"), |node| role(quorum, node))
        .by("role", |node| role(quorum, node))
        .column(Short("State"), |node| {
            let (tone, name) = state(quorum, node);
            badge(tone, name)
        })
        .by("state", |node| {
            let (tone, _) = state(quorum, node);
            tone as usize
        })
        .column(Long("Address"), |node| {
            list(
                quorum
                    .endpoints
                    .get(&node.id)
                    .into_iter()
                    .flatten()
                    .map(|(host, port)| format!("{host}:{port}")),
            )
        })
        .column(Number("Log end"), |node| list(end(node)))
        .by("end", end)
        .column(Number("Lag"), |node| known(lag(node), count))
        .by("lag", lag)
        .column(Number("Last fetch"), |node| ago(node.last_fetch_ms))
        .by("fetch", |node| -node.last_fetch_ms)
        .or(html! {})
}

/// Without a leader a node is compared with itself.
fn leader<'q>(quorum: &'q Quorum, node: &'q QuorumReplica) -> &'q QuorumReplica {
    quorum
        .voters
        .iter()
        .find(|voter| voter.id == quorum.leader)
        .unwrap_or(node)
}

/// Times are compared by the leader's clock, since the console's may differ.
fn state(quorum: &Quorum, node: &QuorumReplica) -> (Tone, &'static str) {
    let is_old = |time_ms: i64| leader(quorum, node).last_fetch_ms - time_ms > SILENCE_MS_MAX;
    match (is_old(node.last_fetch_ms), is_old(node.last_caught_up_ms)) {
        (true, _) => (Tone::Bad, "Not fetching"),
        (false, true) => (Tone::Warning, "Behind"),
        (false, false) => (Tone::Good, "Caught up"),
    }
}

fn role(quorum: &Quorum, node: &QuorumReplica) -> &'static str {
    if !quorum.voters.contains(node) {
        "Observer"
    } else if node.id == quorum.leader {
        "Leader"
    } else {
        "Voter"
    }
}
