//! Suspect replicas, lost offsets, elections that wait for a log, and the brokers' scrubs.
//!
//! A flaw is a range of offsets that one replica lacks or may lack: a suspect until it is repaired, or else a loss.
//! A scrub is a broker's reading of its logs in search of damage.

use std::collections::BTreeMap;

use klamm_operations::copies::{Flaw, Scrub, Survey, WaitingElection};
use maud::{Html, html};

use crate::limits::DAMAGE_ROWS_MAX;
use crate::text::{count, cut, list, size};
use crate::view::table::Column::{Long, Short};
use crate::view::table::{cells, table};
use crate::view::{Tone, badge, broker_link, link, section};

/// The address of these sections.
pub(super) const HREF: &str = "/brokers#damage";

/// Shows the damage and the scrubs of one broker, or of all. Apache Kafka's brokers have neither.
pub(super) fn sections(
    survey: &Survey,
    flaw_counts: &BTreeMap<i32, usize>,
    broker: Option<i32>,
) -> Html {
    let is_shown = |id: i32| broker.is_none_or(|broker| broker == id);
    let flaws = survey.losses.iter().chain(&survey.suspects);
    let flaws: Vec<&Flaw> = flaws.filter(|flaw| is_shown(flaw.broker)).collect();
    // A broker lists only its first flaws, and counts all of them.
    let counts = flaw_counts.iter().filter(|(id, _)| is_shown(**id));
    let total: usize = counts.map(|(_, flaw_count)| flaw_count).sum();
    let unlisted = total.saturating_sub(flaws.len().min(DAMAGE_ROWS_MAX));

    // An election is shown with the brokers that it waits for, since they may have the partition's best log.
    let elections = survey.waiting_elections.iter();
    let elections: Vec<&WaitingElection> = elections
        .filter(|election| election.awaited.iter().any(|id| is_shown(*id)))
        .collect();
    let scrubs: Vec<_> = survey
        .scrubs
        .iter()
        .filter(|(id, _)| is_shown(**id))
        .collect();

    let flaw_columns = [
        Long("Partition"),
        Short("Broker"),
        Short("Offsets"),
        Short("State"),
        Long("Cause"),
    ];
    html! {
        div.stack #damage {
            @if !flaws.is_empty() {
                (section("Damaged replicas", html! {
                    (table(flaw_columns, flaws.iter().copied().take(DAMAGE_ROWS_MAX).map(flaw_row)))
                    p.muted {
                        @if unlisted > 0 { (count(unlisted)) " more are not listed. " }
                        "The " a href="/doctor" { "doctor" } " says what to do."
                    }
                }))
            }
            @if !elections.is_empty() {
                @let rows = elections.iter().copied().take(DAMAGE_ROWS_MAX).map(election_row);
                (section("Blocked elections", table([Long("Partition"), Short("Waits for broker")], rows)))
            }
            @if !scrubs.is_empty() {
                @let rows = scrubs.iter().map(|(id, scrub)| scrub_row(**id, scrub));
                (section("Scrubs", table([Long("Broker"), Short("Last scrub"), Short("Now")], rows)))
            }
        }
    }
}

fn flaw_row(flaw: &Flaw) -> [Html; 5] {
    let tone = if flaw.is_lost() {
        Tone::Bad
    } else {
        Tone::Warning
    };
    cells![
        html! { (link("topics", &flaw.topic)) " " (flaw.partition) },
        broker_link(flaw.broker),
        flaw.offsets(),
        badge(tone, &flaw.state()),
        cut(&flaw.cause, 1000).into_owned()
    ]
}

fn election_row(election: &WaitingElection) -> [Html; 2] {
    cells![
        html! { (link("topics", &election.topic)) " " (election.partition) },
        list(&election.awaited)
    ]
}

fn scrub_row(broker: i32, scrub: &Scrub) -> [Html; 3] {
    let activity = scrub.running_round().map_or_else(
        || "Idle".to_owned(),
        |round| {
            let total_bytes = round.total_bytes.max(round.done_bytes);
            format!(
                "Checked {} of {}",
                size(round.done_bytes as i64),
                size(total_bytes as i64)
            )
        },
    );
    cells![
        broker_link(broker),
        html! { (scrub.shown_age()) @if scrub.is_overdue() { " " (badge(Tone::Warning, "Overdue")) } },
        activity
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_shows_only_its_own_unlisted_flaws() {
        let mut survey = Survey::default();
        survey.suspects.push(Flaw::default());
        survey.unlisted_flaws = 7;
        let flaw_counts = BTreeMap::from([(0, 3), (1, 5)]);

        let page = |broker| sections(&survey, &flaw_counts, broker).into_string();
        assert!(page(Some(0)).contains(">2 more are not listed"));
        assert!(page(None).contains(">7 more are not listed"));
    }
}
