//! The metadata quorum, and the cluster's feature levels.

use klamm_client::{Quorum, QuorumReplica};
use maud::{Markup, html};

use crate::http::Visit;
use crate::problem::{Problem, Result};
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{Paged, cells, table};
use crate::view::text::{count, known, list};
use crate::view::time::ago;
use crate::view::{Page, Tone, badge, facts, live, section};

/// Five times Kafka's default `controller.quorum.fetch.timeout.ms`.
const SILENCE_MS_MAX: i64 = 10_000;

pub(super) async fn show(visit: &Visit) -> Result<Page> {
    let features = visit.cluster.admin.describe_features().await?;
    let quorum = match visit.cluster.admin.describe_quorum().await {
        Err(error) if Problem::from(error.clone()).status.is_server_error() => {
            let remedy = "Check that a majority of the controllers run and reach each other.";
            return Err(Problem::unavailable(format!("The quorum does not answer: {error}. {remedy}")));
        }
        quorum => quorum?,
    };
    let nodes: Vec<_> = quorum.voters.iter().chain(&quorum.observers).collect();
    let columns = [
        Short("Node"),
        Short("Role"),
        Short("State"),
        Long("Address"),
        Number("Log end"),
        Number("Lag"),
        Number("Last fetch"),
    ];
    let levels = features.finalized.iter().map(|(name, level)| cells![name, level]);
    let content = html! {
        (facts(&[
            ("Leader", &known((quorum.leader >= 0).then_some(quorum.leader), |id| format!("Node {id}"))),
            ("Epoch", &quorum.leader_epoch),
            ("High watermark", &quorum.high_watermark),
            ("Voters", &quorum.voters.len()),
            ("Observers", &quorum.observers.len()),
        ]))
        (section("Nodes", Paged::new(visit, &nodes).table(columns, html! {}, |it| node(&quorum, it))))
        (section("Feature levels", table([Long("Feature"), Number("Level")], levels)))
    };
    Ok(Page::new("Metadata quorum", live("quorum", content)))
}

/// Times are compared by the leader's clock, since the console's may differ.
fn node(quorum: &Quorum, node: &QuorumReplica) -> [Markup; 7] {
    let leader = quorum.voters.iter().find(|it| it.id == quorum.leader).unwrap_or(node);
    let is_old = |time_ms: i64| leader.last_fetch_ms - time_ms > SILENCE_MS_MAX;
    let state = match (is_old(node.last_fetch_ms), is_old(node.last_caught_up_ms)) {
        (true, _) => badge(Tone::Bad, "Not fetching"),
        (false, true) => badge(Tone::Warning, "Behind"),
        (false, false) => badge(Tone::Good, "Caught up"),
    };
    let role = match quorum.voters.contains(node) {
        true if node.id == quorum.leader => "Leader",
        true => "Voter",
        false => "Observer",
    };
    let addresses =
        quorum.endpoints.get(&node.id).into_iter().flatten().map(|(host, port)| format!("{host}:{port}"));
    let end = Some(node.log_end_offset).filter(|end| *end >= 0);
    let lag = known(end, |end| count(leader.log_end_offset - end));
    cells![format!("Node {}", node.id), role, state, list(addresses), list(end), lag, ago(node.last_fetch_ms)]
}
