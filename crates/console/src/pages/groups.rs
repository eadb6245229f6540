//! Groups of every kind, with their members and their lag.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{GroupDescription, GroupMember, OffsetSpec, TopicPartition};
use klamm_operations::nodes;
use klamm_operations::offsets::GroupOffsets;
use maud::{Markup, html};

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
    /// Offsets that were deleted before the group read them. They are no part of the lag.
    lost: i64,
    /// As of the last sample.
    behind_ms: Option<i64>,
    members: Vec<&'g str>,
}

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    let mut groups = visit.cluster.admin.list_groups(&[], &[]).await?;
    let sample = visit.cluster.sample().await;
    let fields = &visit.fields;
    groups.retain(|it| {
        fields.selects(&it.id)
            && (fields.get("show") != "troubled" || fault(&sample, &it.id).is_some())
    });
    let nothing = empty(
        "No groups yet",
        html! { "Start one with " code { "klamm consume TOPIC --group NAME" } },
    );
    let is_troubled = fields.get("show") == "troubled";
    let table = Listing::new(visit, &groups)
        .column(
            Long("Group"),
            |it| html! { (link("groups", &it.id)) (exception(&sample, &it.id, &it.state)) },
        )
        .by("name", |it| &it.id)
        .column(Short("Type"), |it| &it.kind)
        .by("type", |it| &it.kind)
        .minor()
        .column(Long("Topics"), |it| {
            text::list(
                sample
                    .groups
                    .get(&it.id)
                    .into_iter()
                    .flat_map(|it| it.lags.keys()),
            )
        })
        .minor()
        .column(Number("Behind"), |it| behind(&sample, &it.id))
        .by("behind", |it| Some(sample.groups.get(&it.id)?.behind()?.0))
        .column(Number("Lag"), |it| lag(visit, &sample, &it.id))
        .by("lag", |it| sample.lag(&it.id))
        .first_by("name")
        .or(if is_troubled {
            empty(
                "No group is in trouble",
                "All of them read, or have nothing new to read.",
            )
        } else {
            nothing
        });
    let kinds = form::select(
        fields,
        "show",
        "Show",
        [("", "All"), ("troubled", "In trouble")],
    );
    Ok(Page::new(
        "Groups",
        html! { (form::filter(fields, "Part of a name", kinds)) (live("groups", table)) },
    ))
}

pub(super) async fn show(visit: &Visit, id: &str) -> Result<Page> {
    let group = visit.cluster.admin.describe_group(id).await?;
    let (sample, events) = tokio::join!(visit.cluster.sample(), super::facts::events(visit));
    let positions = positions(visit, &group, &sample).await?;
    let mut events = events
        .ok()
        .flatten()
        .map(|answers| nodes::in_order(&answers))
        .unwrap_or_default();
    events.retain(|it| it.kind == "rebalance" && it.subject == id);
    let delays = visit
        .cluster
        .history
        .lock()
        .delays
        .get(id)
        .cloned()
        .unwrap_or_default();
    let lag = positions
        .iter()
        .filter_map(|it| it.lag)
        .reduce(i64::saturating_add);
    let history = visit.cluster.history.lock().of_group(id);
    let lost = positions
        .iter()
        .map(|position| position.lost)
        .fold(0, i64::saturating_add);
    let content = html! {
        @if lost > 0 {
            p.notice.warning {
                "The group has missed " (plural(lost as usize, "record")) ": they were deleted before it read them, "
                "and do not count as lag. Its consumers go on by auto.offset.reset."
            }
        }
        (facts(&[
            ("State", &fault(&sample, id).map_or(state(&group.state), |_| exception(&sample, id, &group.state))),
            ("Behind", &behind(&sample, id)),
            ("Lag", &known(lag, count)),
            ("Members", &group.members.len()),
            ("Assignor", &text::list(Some(&group.assignor).filter(|it| !it.is_empty()))),
            ("Coordinator", &broker_link(group.coordinator)),
        ]))
        @if lag.is_some() {
            div.columns {
                (chart("Lag in records", &history, compact, COLLECTING))
                (chart("Age of the oldest unread record", &delays, |ms| duration(ms as i64), "It needs two samples, and READ on the topics."))
            }
        }
        (section("Partitions", partitions(visit, &positions)))
        (section("Members", members(visit, &group.members)))
        @if !events.is_empty() { (section("Rebalances", super::events::table(visit, &events))) }
    };
    let question =
        "The group's offsets are deleted with it. Its consumers will start by auto.offset.reset.";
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

pub(super) fn lag(visit: &Visit, sample: &Sample, id: &str) -> Markup {
    sparkline(
        &visit.cluster.history.lock().of_group(id),
        &known(sample.lag(id), count),
    )
}

pub(super) fn behind(sample: &Sample, id: &str) -> String {
    known(
        sample.groups.get(id).and_then(|it| it.behind()),
        |found| match found {
            (0, true) => "0 s".to_owned(),
            (ms, true) => duration(ms),
            (ms, false) => format!("≥ {}", duration(ms)),
        },
    )
}

/// By convention, tools begin the names of their own groups with two underscores, and these need not read.
pub(super) fn fault(sample: &Sample, id: &str) -> Option<GroupFault> {
    sample
        .groups
        .get(id)
        .filter(|_| !id.starts_with("__"))?
        .fault()
}

/// Shows nothing for a group that is stable and reads.
pub(super) fn exception(sample: &Sample, id: &str, name: &str) -> Markup {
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
    let mut all: BTreeMap<_, Vec<&str>> = progress
        .keys()
        .map(|name| (name.clone(), Vec::new()))
        .collect();
    for member in &group.members {
        member
            .assignment
            .iter()
            .for_each(|name| all.entry(name.clone()).or_default().push(&member.client_id));
    }
    let topics: BTreeSet<_> = all
        .keys()
        .take(CALL_PARTITIONS_MAX)
        .map(|name| name.topic.clone())
        .collect();
    let topics = admin.describe_topics(topics).await?;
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
        let offset = progress.and_then(|it| it.offset);
        Position {
            offset,
            lag: stored_lag(progress.and_then(|it| it.lag(end)), start, end),
            lost: start
                .zip(offset)
                .map_or(0, |(start, offset)| start.saturating_sub(offset).max(0)),
            behind_ms: sample
                .groups
                .get(&group.id)
                .and_then(|it| it.behind_in(&name)),
            name,
            end,
            members,
        }
    });
    Ok(positions.collect())
}

fn partitions(visit: &Visit, positions: &[Position<'_>]) -> Markup {
    let next = |it: &Position<'_>| {
        html! {
            a href=(browser::address(&it.name, it.offset)) title="The records that the group reads next" { (text::list(it.offset)) }
        }
    };
    Listing::new(visit, positions)
        .column(
            Long("Partition"),
            |it| html! { (link("topics", &it.name.topic)) " " (it.name.partition) },
        )
        .by("name", |it| &*it.name.topic)
        .column(Long("Client"), |it| text::list(&it.members))
        .minor()
        .column(Number("Committed"), next)
        .column(Number("End offset"), |it| text::list(it.end))
        .minor()
        .column(Number("Behind"), |it| known(it.behind_ms, duration))
        .by("behind", |it| it.behind_ms)
        .minor()
        .column(Number("Lag"), |it| known(it.lag, count))
        .by("lag", |it| it.lag)
        .or(empty(
            "No offsets",
            "The group has committed none, and has no partitions assigned.",
        ))
}

fn members(visit: &Visit, members: &[GroupMember]) -> Markup {
    Listing::new(visit, members)
        .named("members")
        .column(Long("Client"), |it| text::name(&it.client_id))
        .by("client", |it| &it.client_id)
        .column(Short("Host"), |it| it.client_host.trim_start_matches('/'))
        .by("host", |it| &it.client_host)
        .column(Number("Partitions"), |it| it.assignment.len())
        .by("partitions", |it| it.assignment.len())
        .column(Long("Instance or member id"), |it| {
            text::name(it.instance_id.as_ref().unwrap_or(&it.id))
        })
        .minor()
        .or(empty("No members", "No consumer of this group is running."))
}
