//! Groups of every kind, with their members and their lag.
//!
//! A sample is the console's periodic reading of the cluster's offsets, sizes and lags. The browser keeps the
//! `live` part of a page up to date. In a `Listing`, `by` gives the column before it a sort key, `minor` hides that
//! column on a phone, and `or` renders the table, or its argument if there are no rows. `fields.selects` matches a
//! name against the text of the page's filter.

use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::offsets::GroupOffsets;
use klamm_client::{GroupDescription, GroupMember, OffsetSpec, TopicPartition};
use klamm_operations::nodes;
use maud::{Html, html};

use super::{browser, done};
use crate::address::path;
use crate::cluster::{GroupFault, Sample, led_partitions, list_offsets, stored_lag};
use crate::limits::CALL_PARTITIONS_MAX;
use crate::problem::{Result, only};
use crate::text::{self, compact, count, known, plural};
use crate::view::chart::{COLLECTING, chart, sparkline};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::time::duration;
use crate::view::{Page, Tone, badge, broker_link, empty, facts, form, link, live, section, state};
use crate::visit::Visit;

/// A partition that a group has an offset for, or has assigned.
struct Position<'g> {
    name: TopicPartition,
    offset: Option<i64>,
    end: Option<i64>,
    lag: Option<i64>,
    /// Offsets that were deleted before the group read them. They are not part of the lag.
    lost: i64,
    /// As of the last sample.
    behind_ms: Option<i64>,
    members: Vec<&'g str>,
}

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    // The empty filters list groups of all states and types.
    let mut groups = visit.cluster.admin.list_groups(&[], &[]).await?;
    let sample = visit.cluster.sample().await;
    let fields = &visit.fields;
    groups.retain(|group| {
        fields.selects(&group.id)
            && (fields.get("show") != "troubled" || fault(&sample, &group.id).is_some())
    });

    let nothing = empty(
        "No groups yet",
        html! { "Start one with " code { "klamm consume TOPIC --group NAME" } },
    );
    let is_troubled = fields.get("show") == "troubled";
    let table = Listing::new(visit, &groups)
        .column(
            Long("Group"),
            |group| html! { (link("groups", &group.id)) (exception(&sample, &group.id, &group.state)) },
        )
        .by("name", |group| &group.id)
        .column(Short("Type"), |group| &group.kind)
        .by("type", |group| &group.kind)
        .minor()
        .column(Long("Topics"), |group| {
            text::list(
                sample
                    .groups
                    .get(&group.id)
                    .into_iter()
                    .flat_map(|sampled| sampled.lags.keys()),
            )
        })
        .minor()
        .column(Number("Behind"), |group| behind(&sample, &group.id))
        .by("behind", |group| {
            let (behind_ms, _) = sample.groups.get(&group.id)?.behind()?;
            Some(behind_ms)
        })
        .column(Number("Lag"), |group| lag(visit, &sample, &group.id))
        .by("lag", |group| sample.lag(&group.id))
        .first_by("name")
        .or(if is_troubled {
            empty(
                "No unhealthy groups",
                "All groups are consuming, or have no new records to consume.",
            )
        } else {
            nothing
        });

    let kinds = form::select(
        fields,
        "show",
        "Show",
        [("", "All"), ("troubled", "Unhealthy")],
    );
    Ok(Page::new(
        "Groups",
        html! { (form::filter(fields, "Filter by name", kinds)) (live("groups", table)) },
    ))
}

pub(super) async fn show(visit: &Visit, id: &str) -> Result<Page> {
    let group = visit.cluster.admin.describe_group(id).await?;
    let (sample, events) = tokio::join!(visit.cluster.sample(), super::facts::events(visit));
    let positions = positions(visit, &group, &sample).await?;
    // The page does without the brokers' events while they are being fetched, or if the visitor may not see them.
    let mut events = events
        .ok()
        .flatten()
        .map(|answers| nodes::in_order(&answers))
        .unwrap_or_default();
    events.retain(|event| event.kind == "rebalance" && event.subject == id);

    let delays = visit
        .cluster
        .history
        .lock()
        .delays
        .get(id)
        .cloned()
        .unwrap_or_default();
    let is_partial = positions
        .iter()
        .any(|position| position.lag.is_none() && position.end != Some(0));
    let lag = positions
        .iter()
        .filter_map(|position| position.lag)
        .reduce(i64::saturating_add)
        .filter(|lag| *lag > 0 || !is_partial);
    let span = visit.cluster.history.lock().span();
    let history = visit.cluster.history.lock().of_group(id);
    let lost = positions
        .iter()
        .map(|position| position.lost)
        .fold(0, i64::saturating_add);

    let content = html! {
        @if lost > 0 {
            p.notice.warning {
                "The group has missed " (plural(lost as usize, "record")) ": they were deleted before it read them, "
                "and do not count as lag. Its consumers continue according to auto.offset.reset."
            }
        }
        (facts(&[
            ("State", &fault(&sample, id).map_or(state(&group.state), |_| exception(&sample, id, &group.state))),
            ("Behind", &behind(&sample, id)),
            ("Lag", &known(lag, count)),
            ("Members", &group.members.len()),
            ("Assignor", &text::list(Some(&group.assignor).filter(|assignor| !assignor.is_empty()))),
            ("Coordinator", &broker_link(group.coordinator)),
        ]))
        @if let Some(lag) = lag {
            div.columns {
                // The chart ends with the lag that was just read, so that it agrees with the figure above. The last
                // argument is the text for a chart that lacks points.
                (chart("Lag in records", &history.ending_with(span.end, lag as f64), &span, compact, COLLECTING))
                (chart("Age of the oldest unread record", &delays, &span, |ms| duration(ms as i64), "This chart \
                    appears once the console has sampled the group twice, and requires READ on the topics."))
            }
        }
        (section("Partitions", partitions(visit, &positions)))
        (section("Members", members(visit, &group.members)))
        @if !events.is_empty() { (section("Rebalances", super::events::table(visit, &events))) }
    };

    let question = "The group's offsets are deleted with it. Its consumers will start according to auto.offset.reset.";
    let actions = html! {
        @if group.protocol_type == "streams" { a.button href=(path(&["streams", id])) { "Topology" } }
        (form::confirm("delete", "Delete group", question, html! {}))
        a.button.primary.changes href=(path(&["groups", id, "reset"])) { "Reset offsets" }
    };
    Ok(Page::new(id, live("group", content)).actions(actions))
}

pub(super) async fn delete(visit: &Visit, id: &str) -> Result<String> {
    only(visit.cluster.admin.delete_groups([id]).await?)?;
    Ok(done(&["groups"], "deleted"))
}

pub(super) fn lag(visit: &Visit, sample: &Sample, id: &str) -> Html {
    sparkline(
        &visit.cluster.history.lock().of_group(id),
        &known(sample.lag(id), count),
    )
}

pub(super) fn behind(sample: &Sample, id: &str) -> String {
    known(
        sample.groups.get(id).and_then(|group| group.behind()),
        |found| match found {
            (0, true) => "0 s".to_owned(),
            (ms, true) => duration(ms),
            (ms, false) => format!("≥ {}", duration(ms)),
        },
    )
}

/// By convention, tools begin the names of their own groups with two underscores, and these need not read.
pub(super) fn fault(sample: &Sample, id: &str) -> Option<GroupFault> {
    if id.starts_with("__") {
        return None;
    }
    sample.groups.get(id)?.fault()
}

/// Shows nothing for a group that is stable and reads.
pub(super) fn exception(sample: &Sample, id: &str, name: &str) -> Html {
    match (fault(sample, id), name) {
        (Some(GroupFault::Deserted), _) => badge(Tone::Warning, "Falling behind"),
        (Some(GroupFault::Stuck), _) => badge(Tone::Warning, "Stuck"),
        (_, "Stable" | "") => html! {},
        (_, "Empty") => badge(Tone::Plain, "No members"),
        _ => state(name),
    }
}

/// End offsets are looked up now; only the further ones of a very large group come from the last sample.
async fn positions<'g>(
    visit: &Visit,
    group: &'g GroupDescription,
    sample: &Sample,
) -> Result<Vec<Position<'g>>> {
    let admin = &visit.cluster.admin;
    let progress = GroupOffsets::new(admin, &group.id, &group.protocol_type)
        .progress()
        .await?;
    // Each partition with an offset or an assignment gets its members' client ids. A share group may have several.
    let mut all: BTreeMap<_, Vec<&str>> = progress
        .keys()
        .map(|name| (name.clone(), Vec::new()))
        .collect();
    for member in &group.members {
        for name in &member.assignment {
            all.entry(name.clone()).or_default().push(&member.client_id);
        }
    }

    let topics: BTreeSet<_> = all
        .keys()
        .take(CALL_PARTITIONS_MAX)
        .map(|name| name.topic.clone())
        .collect();
    let topics = admin.describe_topics(topics).await?;
    // Topics that cannot be described are skipped, and so are partitions without a leader, for which the call would
    // wait until its timeout.
    let led: Vec<_> = (topics
        .iter()
        .flat_map(|(_, topic)| topic)
        .flat_map(|topic| led_partitions(topic)))
    .filter(|name| all.contains_key(name))
    .take(CALL_PARTITIONS_MAX)
    .collect();
    let starts = list_offsets(admin, &led, OffsetSpec::Earliest).await?;
    let ends = list_offsets(admin, &led, OffsetSpec::Latest).await?;

    let positions = all.into_iter().map(|(name, members)| {
        let end = ends.get(&name).copied().or(sample.partition(&name).end);
        let progress = progress.get(&name);
        let start = starts.get(&name).copied().or(sample.partition(&name).start);
        let offset = progress.and_then(|progress| progress.offset);
        Position {
            offset,
            lag: stored_lag(progress.and_then(|progress| progress.lag(end)), start, end),
            lost: start
                .zip(offset)
                .map_or(0, |(start, offset)| start.saturating_sub(offset).max(0)),
            behind_ms: sample
                .groups
                .get(&group.id)
                .and_then(|sampled| sampled.behind_in(&name)),
            name,
            end,
            members,
        }
    });
    Ok(positions.collect())
}

fn partitions(visit: &Visit, positions: &[Position<'_>]) -> Html {
    let next = |position: &Position<'_>| {
        html! {
            a href=(browser::address(&position.name, position.offset)) title="The records that the group reads next" { (text::list(position.offset)) }
        }
    };
    Listing::new(visit, positions)
        .column(
            Long("Partition"),
            |position| html! { (link("topics", &position.name.topic)) " " (position.name.partition) },
        )
        .by("name", |position| &*position.name.topic)
        .column(Long("Client"), |position| text::list(&position.members))
        .minor()
        .column(Number("Committed"), next)
        .column(Number("End offset"), |position| text::list(position.end))
        .minor()
        .column(Number("Behind"), |position| known(position.behind_ms, duration))
        .by("behind", |position| position.behind_ms)
        .minor()
        .column(Number("Lag"), |position| known(position.lag, count))
        .by("lag", |position| position.lag)
        .or(empty(
            "No offsets",
            "The group has no committed offsets and no assigned partitions.",
        ))
}

fn members(visit: &Visit, members: &[GroupMember]) -> Html {
    Listing::new(visit, members)
        .named("members")
        .column(Long("Client"), |member| text::name(&member.client_id))
        .by("client", |member| &member.client_id)
        .column(Short("Host"), |member| {
            member.client_host.trim_start_matches('/')
        })
        .by("host", |member| &member.client_host)
        .column(Number("Partitions"), |member| member.assignment.len())
        .by("partitions", |member| member.assignment.len())
        .column(Long("Instance or member id"), |member| {
            text::name(member.instance_id.as_ref().unwrap_or(&member.id))
        })
        .minor()
        .or(empty("No members", "No consumer of this group is running."))
}
