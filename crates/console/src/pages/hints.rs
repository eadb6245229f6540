//! Tells why a search shows less than its visitor expects. A hint that cannot be worked out is left out.

use klamm_client::{IsolationLevel, OffsetSpec, Topic};
use klamm_filter::{Filter, Part, Path};
use klamm_operations::offsets::look_up;

use crate::address::Fields;
use crate::cluster::led_partitions;
use crate::limits::{COLUMNS_MAX, SEARCH_PARTITIONS_MAX};
use crate::records::{partitions, search};
use crate::text::{list, plural};
use crate::view::time;
use crate::visit::Visit;

pub(super) async fn of_search(
    visit: &Visit,
    topic: &Topic,
    has_found_nothing: bool,
) -> Vec<String> {
    let mut hints = Vec::from_iter(open_transactions(visit, topic).await);
    if has_found_nothing {
        hints.extend(unknown_fields(visit, topic).await.unwrap_or_default());
    }
    hints
}

/// A search for committed records ends at the first open transaction of each partition.
async fn open_transactions(visit: &Visit, topic: &Topic) -> Option<String> {
    if visit.fields.has("uncommitted") {
        return None;
    }

    let chosen = partitions(topic, visit.fields.get("partitions")).ok()?;
    let led = led_partitions(topic).filter(|name| chosen.binary_search(name).is_ok());
    let led: Vec<_> = led.take(SEARCH_PARTITIONS_MAX).collect();
    let list_ends = |isolation| look_up(&visit.cluster.admin, &led, OffsetSpec::Latest, isolation);

    // In this order, a record that arrives between the two calls does not look held back.
    let ends = list_ends(IsolationLevel::ReadUncommitted).await.ok()?;
    let stable_ends = list_ends(IsolationLevel::ReadCommitted).await.ok()?;
    let held: i64 = ends
        .iter()
        .filter_map(|(name, end)| Some((end - stable_ends.get(name)?).max(0)))
        .sum();
    (held > 0).then(|| {
        format!(
            "An open transaction holds back the newest {}, also from exports. Tick “Also aborted and open” to look at them.",
            plural(held as usize, "offset")
        )
    })
}

/// Names the fields of the condition that none of the newest records has, since a typing error is likely.
async fn unknown_fields(visit: &Visit, topic: &Topic) -> Option<Vec<String>> {
    let filter = Filter::parse(visit.fields.get("filter"), &|text| time::parse(text).ok()).ok()?;
    let mut paths: Vec<&Path> = Vec::new();
    for path in filter
        .paths()
        .iter()
        .filter(|path| path.names().next().is_some())
    {
        if paths.len() < COLUMNS_MAX && !paths.contains(&path) {
            paths.push(path);
        }
    }
    if paths.is_empty() {
        return None;
    }

    let columns = Vec::from_iter(paths.iter().map(ToString::to_string)).join(", ");
    let mut newest = visit.clone();
    newest.fields = Fields::of(&[
        ("columns", &columns),
        ("partitions", visit.fields.get("partitions")),
    ]);
    let rows = Some(search(&newest, topic).await.ok()?.rows).filter(|rows| !rows.is_empty())?;
    let mut members: Vec<_> = rows
        .iter()
        .flat_map(|row| &row.members)
        .map(ToString::to_string)
        .collect();
    members.sort();
    members.dedup();

    let is_unknown = |column: usize| rows.iter().all(|row| row.cells[column].0.0.is_empty());
    let hint = |column: usize| {
        let path = paths[column];
        let sampled = plural(rows.len(), "record");
        format!(
            "The field {path} is in none of the newest {sampled}.{}",
            advice(path, &members)
        )
    };
    Some(
        (0..paths.len())
            .filter(|column| is_unknown(*column))
            .map(hint)
            .collect(),
    )
}

fn advice(path: &Path, members: &[String]) -> String {
    let letters = |name: &str| {
        name.replace(|c: char| !c.is_alphanumeric(), "")
            .to_lowercase()
    };
    match members
        .iter()
        .find(|member| letters(member) == letters(&path.to_string()))
    {
        Some(similar) => format!(" Did you mean {similar}?"),
        None if members.is_empty() || *path.part() != Part::Value => String::new(),
        None => format!(" Their values have {}.", list(members)),
    }
}
