//! Resets a group's offsets in two steps. The second step commits exactly the offsets that the first showed.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{GroupOffset, IsolationLevel, OffsetSpec, TopicPartition};
use maud::{Markup, html};

use super::done;
use crate::cluster::{Offsets, progress, require_offsets};
use crate::http::Visit;
use crate::limits::CALL_PARTITIONS_MAX;
use crate::problem::{Problem, Result};
use crate::view::table::Column::{Long, Number};
use crate::view::table::{Paged, cells};
use crate::view::text::{self, count, known, plural};
use crate::view::{Page, form, link, time};

const TARGETS: [(&str, &str); 5] = [
    ("earliest", "Earliest"),
    ("latest", "Latest"),
    ("time", "Time"),
    ("offset", "Offset"),
    ("shift", "Shift by"),
];

pub(super) async fn show(visit: &Visit, id: &str) -> Result<Page> {
    let (admin, fields) = (&visit.cluster.admin, &visit.fields);
    let group = admin.describe_group(id).await?;
    let committed: Offsets = (progress(admin, id, &group.protocol_type).await?.into_iter())
        .filter_map(|(name, progress)| Some((name, progress.offset?)))
        .collect();
    let preview = match fields.has("to") {
        true => plan(visit, &committed).await.map(|plan| preview(visit, &committed, &plan)),
        false => Ok(html! { p.muted { "Nothing changes until you confirm the preview." } }),
    };
    let topics: BTreeSet<_> = committed.keys().map(|name| &*name.topic).collect();
    let topics = [("", "All of the group")].into_iter().chain(topics.iter().map(|it| (*it, *it)));
    let head = html! {
        p.summary { span { "Group " (link("groups", id)) } }
        @if !group.members.is_empty() {
            p.notice.warning {
                "The group has " (plural(group.members.len(), "member"))
                ". Stop its consumers before the reset."
            }
        }
        form.row {
            (form::select(fields, "topic", "Topic", topics))
            (form::input(fields, "partitions", "Partitions", "All, or 0, 4-7"))
            (form::select(fields, "to", "Reset to", TARGETS))
            (form::input(fields, "at", "Number, UTC time or age", "-10, 2025-01-31 14:00, 15m"))
            button { "Preview" }
        }
    };
    Ok(Page {
        head,
        problem: preview.as_ref().err().cloned(),
        ..Page::new("Reset offsets", preview.unwrap_or_default())
    })
}

pub(super) async fn apply(visit: &Visit, id: &str) -> Result<String> {
    let admin = &visit.cluster.admin;
    let plan =
        read_plan(visit.fields.get("plan")).ok_or_else(|| Problem::invalid("Preview the reset first."))?;
    let outcomes = if admin.describe_group(id).await?.protocol_type == "share" {
        admin.alter_share_group_offsets(id, &plan).await?
    } else {
        let offsets: BTreeMap<_, _> =
            plan.into_iter().map(|(name, offset)| (name, GroupOffset::new(offset))).collect();
        admin.alter_group_offsets(id, &offsets).await?
    };
    let refused: Vec<_> =
        outcomes.iter().filter_map(|(name, outcome)| Some((name, outcome.as_ref().err()?))).collect();
    let Some(&(_, refusal)) = refused.first() else { return Ok(done(&["groups", id], "reset")) };
    let mut problem = Problem::from(refusal.clone());
    if refused.len() < outcomes.len() {
        problem.text +=
            &format!(" All partitions were reset except {}.", text::list(refused.iter().map(|it| it.0)));
    }
    Err(problem)
}

/// Returns the new offsets, each within its partition's log.
async fn plan(visit: &Visit, committed: &Offsets) -> Result<Offsets> {
    let (fields, partitions) = (&visit.fields, chosen_partitions(visit, committed).await?);
    let list =
        |spec| require_offsets(&visit.cluster.admin, &partitions, spec, IsolationLevel::ReadUncommitted);
    let (starts, ends) = (list(OffsetSpec::Earliest).await?, list(OffsetSpec::Latest).await?);
    let number = || fields.number::<i64>("at")?.ok_or_else(|| Problem::invalid("Fill in the number."));
    let wanted: Offsets = match fields.get("to") {
        "earliest" => starts.clone(),
        "latest" => ends.clone(),
        "time" => {
            let found = list(OffsetSpec::Timestamp(time::parse(fields.get("at"))?)).await?;
            ends.clone().into_iter().chain(found).collect()
        }
        "offset" => partitions.iter().cloned().zip(std::iter::repeat(number()?)).collect(),
        "shift" => {
            let shift = number()?;
            committed.iter().map(|(name, offset)| (name.clone(), offset.saturating_add(shift))).collect()
        }
        _ => return Err(Problem::invalid("Choose where to reset to.")),
    };
    let within = |(name, offset): (&TopicPartition, &i64)| {
        Some((name.clone(), *offset.max(starts.get(name)?).min(ends.get(name)?)))
    };
    Ok(wanted.iter().filter_map(within).collect())
}

async fn chosen_partitions(visit: &Visit, committed: &Offsets) -> Result<Vec<TopicPartition>> {
    let topics: BTreeSet<String> = match visit.fields.get("topic") {
        "" => committed.keys().map(|name| name.topic.to_string()).collect(),
        topic => [topic.to_owned()].into(),
    };
    let mut partitions = Vec::new();
    for (_, topic) in visit.cluster.admin.describe_topics(topics).await? {
        partitions.extend(crate::records::partitions(&*topic?, visit.fields.get("partitions"))?);
    }
    match partitions.len() {
        0 => Err(Problem::invalid("The group has no offsets to reset.")),
        1..=CALL_PARTITIONS_MAX => Ok(partitions),
        _ => Err(Problem::invalid(format!(
            "Choose at most {} partitions at a time.",
            count(CALL_PARTITIONS_MAX)
        ))),
    }
}

fn preview(visit: &Visit, committed: &Offsets, plan: &Offsets) -> Markup {
    let rows: Vec<_> = plan.iter().map(|(name, new)| (name, committed.get(name), new)).collect();
    let moves = || rows.iter().filter_map(|(_, old, new)| Some(new.saturating_sub(*(*old)?)));
    let [again, skipped] =
        [-1, 1].map(|sign| count(moves().map(|by| i128::from(by * sign).max(0)).sum::<i128>()));
    let columns =
        [Long("Topic"), Number("Partition"), Number("Committed"), Number("New offset"), Number("Change")];
    let written: Vec<_> = plan.iter().map(|(name, offset)| format!("{name}:{offset}")).collect();
    html! {
        (Paged::new(visit, &rows).table(columns, html! {}, |&(name, old, new)| {
            let change = known(old, |old| format!("{:+}", new.saturating_sub(*old)));
            cells![name.topic, name.partition, text::list(old), new, change]
        }))
        form.pager method="post" {
            (form::hidden("plan", &written.join(" ")))
            span {
                "Records to be read again: " strong { (again) } ". Records to be skipped: "
                strong { (skipped) } "."
            }
            button.primary.danger { "Reset " (plural(plan.len(), "partition")) }
        }
    }
}

fn read_plan(text: &str) -> Option<Offsets> {
    let entry = |entry: &str| {
        let (name, offset) = entry.split_once(':')?;
        let (topic, partition) = name.rsplit_once('-')?;
        Some((
            TopicPartition::new(topic, partition.parse().ok()?),
            offset.parse().ok().filter(|it| *it >= 0)?,
        ))
    };
    text.split(' ').map(entry).collect()
}
