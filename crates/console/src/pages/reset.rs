//! Resets a group's offsets in two steps. The second step commits exactly the offsets that the first showed.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_backlog::offsets::{GroupOffsets, Offsets};
use klamm_client::TopicPartition;
use klamm_operations::reset::{self, Reset, Target};
use maud::{Html, html};

use super::done;
use crate::limits::CALL_PARTITIONS_MAX;
use crate::problem::{Problem, Result};
use crate::text::{self, count, known, plural};
use crate::view::table::Column::{Long, Number};
use crate::view::table::{PageOfRows, cells};
use crate::view::{Page, form, link, time};
use crate::visit::Visit;

const TARGETS: [(&str, &str); 5] = [
    ("earliest", "Earliest"),
    ("latest", "Latest"),
    ("time", "Time"),
    ("offset", "Offset"),
    ("shift", "Shift by"),
];

pub(super) async fn show(visit: &Visit, id: &str) -> Result<Page> {
    let admin = &visit.cluster.admin;
    let fields = &visit.fields;
    let group = admin.describe_group(id).await?;
    let committed = GroupOffsets::new(admin, id, &group.protocol_type)
        .list()
        .await?;

    // The field `to` is set once the form is submitted. A failed plan is shown below the form, which stays usable.
    let preview = if fields.has("to") {
        plan(visit, &committed)
            .await
            .map(|plan| preview(visit, &plan))
    } else {
        Ok(html! { p.muted { "Nothing changes until you confirm the preview." } })
    };

    let topics: BTreeSet<_> = committed.keys().map(|name| &*name.topic).collect();
    let topics = [("", "All of the group")]
        .into_iter()
        .chain(topics.iter().map(|topic| (*topic, *topic)));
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
    let plan = read_plan(visit.fields.get("plan"))
        .ok_or_else(|| Problem::invalid("Preview the reset first."))?;
    for (name, offset) in &plan {
        visit.record("offset", format!("{name}={offset}"));
    }

    let group = admin.describe_group(id).await?;
    let outcomes = GroupOffsets::new(admin, id, &group.protocol_type)
        .alter(plan)
        .await?;
    let refused: Vec<_> = outcomes
        .iter()
        .filter_map(|(name, outcome)| Some((name, outcome.as_ref().err()?)))
        .collect();
    let Some(&(_, refusal)) = refused.first() else {
        return Ok(done(&["groups", id], "reset"));
    };

    let mut problem = Problem::from(refusal.clone());
    if refused.len() < outcomes.len() {
        problem.text += &format!(
            " All partitions were reset except {}.",
            text::list(refused.iter().map(|(name, _)| name))
        );
    }
    Err(problem)
}

/// Returns the topics of the posted plan.
pub(super) fn planned_topics(visit: &Visit) -> BTreeSet<Arc<str>> {
    read_plan(visit.fields.get("plan"))
        .unwrap_or_default()
        .into_keys()
        .map(|name| name.topic)
        .collect()
}

async fn plan(visit: &Visit, committed: &Offsets) -> Result<Vec<Reset>> {
    let fields = &visit.fields;
    let partitions = chosen_partitions(visit, committed).await?;
    let number = || {
        fields
            .number::<i64>("at")?
            .ok_or_else(|| Problem::invalid("Fill in the number."))
    };

    let target = match fields.get("to") {
        "earliest" => Target::Earliest,
        "latest" => Target::Latest,
        "time" => Target::Time(time::parse(fields.get("at"))?),
        "offset" => Target::Offset(number()?),
        "shift" => Target::ShiftBy(number()?),
        _ => return Err(Problem::invalid("Choose where to reset to.")),
    };
    Ok(reset::prepare(&visit.cluster.admin, &target, &partitions, committed).await?)
}

/// Without a topic or partitions, these are the partitions that have an offset, as for `--all-topics`.
async fn chosen_partitions(visit: &Visit, committed: &Offsets) -> Result<Vec<TopicPartition>> {
    let topics: BTreeSet<String> = match visit.fields.get("topic") {
        "" => committed
            .keys()
            .map(|name| name.topic.to_string())
            .collect(),
        topic => [topic.to_owned()].into(),
    };

    let mut partitions = Vec::new();
    for (_, topic) in visit.cluster.admin.describe_topics(topics).await? {
        partitions.extend(crate::records::partitions(
            &*topic?,
            visit.fields.get("partitions"),
        )?);
    }
    if visit.fields.get("topic").is_empty() && visit.fields.get("partitions").trim().is_empty() {
        partitions.retain(|name| committed.contains_key(name));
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

fn preview(visit: &Visit, plan: &[Reset]) -> Html {
    let moves = || {
        plan.iter()
            .filter_map(|reset| Some(reset.after.saturating_sub(reset.before?)))
    };
    let clamped = plan
        .iter()
        .filter(|reset| reset.out_of_range.is_some())
        .count();
    // Moves backwards add up to the records that are read again, and moves forwards to the skipped ones. A
    // partition without a committed offset counts for neither.
    let [again, skipped] =
        [-1, 1].map(|sign| count(moves().map(|by| i128::from(by * sign).max(0)).sum::<i128>()));

    let columns = [
        Long("Topic"),
        Number("Partition"),
        Number("Committed"),
        Number("New offset"),
        Number("Change"),
    ];
    // The form carries the plan to `apply`, as `TOPIC-PARTITION:OFFSET` for `read_plan`.
    let written: Vec<_> = plan
        .iter()
        .map(|reset| format!("{}:{}", reset.partition, reset.after))
        .collect();

    html! {
        @if clamped > 0 {
            p.notice.warning {
                "The target is out of range in " (plural(clamped, "partition"))
                ". The nearest valid offset is used instead."
            }
        }
        (PageOfRows::new(visit, plan).table(columns, html! {}, |reset| {
            let change = known(reset.before, |old| format!("{:+}", reset.after.saturating_sub(old)));
            let new = html! {
                (reset.after)
                @if let Some(wanted) = reset.out_of_range { " " span.muted { "(not " (wanted) ")" } }
            };
            cells![reset.partition.topic, reset.partition.partition, text::list(reset.before), new, change]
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
            offset.parse().ok().filter(|offset| *offset >= 0)?,
        ))
    };
    text.split(' ').map(entry).collect()
}
