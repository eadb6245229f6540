//! One topic: its tabs, its partitions, its readers, and its deletion.
//!
//! A `Sample` is the console's latest periodic reading of the cluster: sizes, rates and the lags of groups. The
//! page's script refreshes the `live` parts after each sample.

use klamm_client::{
    AclOperation, ConfigResource, NewPartitions, OffsetSpec, Topic, TopicPartition,
};
use maud::{Html, html};

use super::health::Health;
use super::topics::replication_factor;
use super::{browser, copies, done, finder, letters, produce, settings};
use crate::address::path;
use crate::cluster::{Sample, TopicSample, led_partitions, list_offsets};
use crate::problem::{Problem, Result, no_such_page, only};
use crate::text::{compact, count, known, list, plural, size};
use crate::view::chart::{COLLECTING, chart};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::{Page, empty, form, link, live};
use crate::visit::Visit;

const TABS: [(&str, &str); 6] = [
    ("", "Records"),
    ("dead-letters", "Dead letters"),
    ("partitions", "Partitions"),
    ("readers", "Consumers"),
    ("table", "Table"),
    ("settings", "Settings"),
];

/// Parts of the usual names of topics with dead letters. In any other topic, a letter's page leads to their tab.
const DEAD_LETTER_NAMES: [&str; 3] = ["dead", "dlq", "dlt"];

/// A tab that fails keeps the head, since the user may have the rights for another one.
pub(super) async fn show(visit: &Visit, name: &str, tab: &str) -> Result<Page> {
    let topic = visit.cluster.topic(name).await?;
    let (sample, rights) = tokio::join!(
        visit.cluster.sample(),
        visit.cluster.admin.authorized_topic_operations(name)
    );

    // Without an answer the buttons are offered, and the cluster decides.
    let may = |operation| {
        rights
            .as_ref()
            .map_or(true, |rights| rights.contains(&operation))
    };
    let has_tab = |segment: &str| match segment {
        _ if segment == tab => true,
        "dead-letters" => DEAD_LETTER_NAMES
            .iter()
            .any(|part| name.to_lowercase().contains(part)),
        // The tab lists the tables that connectors fill. A section is closed if the visitor may not use it.
        "table" => {
            visit.console.connect.is_some()
                && !visit.cluster.closed_sections.lock().contains(&"connectors")
        }
        _ => true,
    };

    // The search form in the head offers the fields of the shown records as columns.
    let mut rows = Vec::new();
    let body = match tab {
        "" => browser::results(visit, &topic).await.map(|(list, shown)| {
            rows = shown;
            list
        }),
        "dead-letters" => letters::list(visit, &topic, /* connector */ None).await,
        "partitions" => partitions(visit, &topic, &sample, may(AclOperation::Alter)).await,
        "readers" => Ok(readers(visit, name, &sample)),
        "table" => copies::tables(visit, name).await,
        "settings" => settings::list(visit, ConfigResource::topic(name)).await,
        "produce" => Ok(produce::form(visit, name).await),
        "delete" => Ok(deletion_form(visit, name)),
        _ => return Err(no_such_page()),
    };

    let base = path(&["topics", name]);
    let head = html! {
        div.beside-tabs {
            nav.tabs aria-label="Topic" {
                @for (segment, label) in TABS.into_iter().filter(|(segment, _)| has_tab(segment)) {
                    a href=(format!("{base}/{segment}").trim_end_matches('/'))
                        aria-current=[(segment == tab).then_some("page")] {
                        (label)
                    }
                }
            }
            // The class `minor` hides these facts on a phone, where they would stand above the records.
            p.summary {
                (Health::of_topic(&topic, &sample))
                span.minor[tab.is_empty()] { (plural(topic.partitions.len(), "partition")) }
                span.minor[tab.is_empty()] { (plural(replication_factor(&topic), "replica")) }
                @if let Some(bytes) = sample.topics.get(name).and_then(TopicSample::bytes) {
                    span.minor[tab.is_empty()] { (size(bytes)) }
                }
            }
        }
        @if tab.is_empty() { (finder::form(visit, name, &rows)) }
    };

    let actions = html! {
        @if tab == "settings" && may(AclOperation::Delete) { a.button.danger.changes href={ (base) "/delete" } { "Delete topic…" } }
        @if tab != "produce" && may(AclOperation::Write) { a.button.primary.changes href={ (base) "/produce" } { "Produce record" } }
    };
    Ok(Page {
        head,
        actions,
        problem: body.as_ref().err().cloned(),
        ..Page::new(name, body.unwrap_or_default())
    })
}

pub(super) async fn add_partitions(visit: &Visit, name: &str) -> Result<String> {
    let total = visit
        .fields
        .number("total")?
        .ok_or_else(|| Problem::invalid("Enter the new partition count."))?;
    visit.record("total", total);
    if let Some(risk) = klamm_operations::topic_rules::growth_risk(name) {
        return Err(Problem::invalid(risk));
    }

    let wanted = [(
        name.to_owned(),
        NewPartitions {
            total,
            assignment: None,
        },
    )]
    .into();
    only(
        visit
            .cluster
            .changes
            .create_partitions(&wanted, false)
            .await?,
    )?;
    Ok(done(&["topics", name, "partitions"], "saved"))
}

pub(super) async fn delete(visit: &Visit, name: &str) -> Result<String> {
    if visit.fields.get("name").trim() != name {
        return Err(Problem::invalid(format!(
            "Nothing was deleted. Type “{name}” to confirm."
        )));
    }
    only(visit.cluster.changes.delete_topics([name]).await?)?;
    Ok(done(&["topics"], "deleted"))
}

async fn partitions(visit: &Visit, topic: &Topic, sample: &Sample, may_add: bool) -> Result<Html> {
    let mut all: Vec<_> = topic.partitions.iter().collect();
    // The least healthy partitions come first, until the visitor sorts by a column.
    all.sort_by_key(|partition| std::cmp::Reverse(Health::of(topic, partition, sample)));
    // Any row can come first, so all offsets are needed. They take one request for each broker.
    let led: Vec<_> = led_partitions(topic).collect();
    let starts = list_offsets(&visit.cluster.admin, &led, OffsetSpec::Earliest).await?;
    let ends = list_offsets(&visit.cluster.admin, &led, OffsetSpec::Latest).await?;

    let name = |index| TopicPartition::new(&topic.name, index);
    // `by` makes the last column sortable. It sorts numbers in descending order, so ids are negated.
    let table = Listing::new(visit, all.iter().copied())
        .column(Short("Partition"), |partition| {
            let address = browser::address(&name(partition.index), /* offset */ None);
            html! { a href=(address) { "Partition " (partition.index) } (Health::of(topic, partition, sample)) }
        })
        .by("index", |partition| -partition.index)
        .column(Short("Leader"), |partition| list(partition.leader))
        .by("leader", |partition| partition.leader.map(|id| -id))
        .column(Short("Replicas"), |partition| list(&partition.replicas))
        .column(Short("In sync"), |partition| list(&partition.isr))
        .by("isr", |partition| partition.isr.len())
        .column(Number("Start offset"), |partition| {
            known(starts.get(&name(partition.index)), i64::to_string)
        })
        .by("start", |partition| starts.get(&name(partition.index)).copied())
        .column(Number("End offset"), |partition| {
            known(ends.get(&name(partition.index)), i64::to_string)
        })
        .by("end", |partition| ends.get(&name(partition.index)).copied())
        .column(Number("Size"), |partition| {
            known(sample.partition(&name(partition.index)).bytes, size)
        })
        .by("size", |partition| sample.partition(&name(partition.index)).bytes)
        .or(html! {});

    let rates = visit.cluster.history.lock().of_topic(&topic.name);
    let span = visit.cluster.history.lock().span();
    let question =
        "Keys will map to other partitions afterwards, and partitions cannot be removed again.";
    let total = form::input(
        &visit.fields,
        "total",
        "New total",
        &format!("More than {}", all.len()),
    );
    Ok(html! {
        (live("partitions", html! { (chart("Records in per second", &rates, &span, compact, COLLECTING)) (table) }))
        @if may_add { div { (form::confirm("add", "Add partitions", question, total)) } }
    })
}

fn readers(visit: &Visit, topic: &str, sample: &Sample) -> Html {
    let readers: Vec<_> = sample
        .groups
        .iter()
        .filter_map(|(id, group)| Some((id, *group.lags.get(topic)?)))
        .collect();
    // The count includes the groups that were not sampled. It is `None` until they could be listed.
    let nothing = match sample.group_count {
        Some(_) => empty(
            "No consumer groups found",
            "A group appears here once it has committed offsets for this topic.",
        ),
        None => empty("The consumer groups are not known yet", COLLECTING),
    };

    let table = Listing::new(visit, &readers)
        .column(Long("Group"), |&(id, _)| link("groups", id))
        .by("name", |&(id, _)| id)
        .column(Number("Lag on this topic"), |&(_, lag)| count(lag))
        .by("lag", |&(_, lag)| lag)
        .or(nothing);
    let content = html! {
        @if let Some(all) = sample.group_count.filter(|all| *all > sample.groups.len()) {
            p.notice.warning {
                "Only " (count(sample.groups.len())) " of " (count(all))
                " groups were sampled. The topic may have more consumers."
            }
        }
        (table)
    };
    live("readers", content)
}

fn deletion_form(visit: &Visit, name: &str) -> Html {
    html! {
        form.card.padded.stack.narrow method="post" {
            p { "This deletes " strong { (name) } " with all its records. It cannot be undone." }
            (form::input(&visit.fields, "name", "Type the topic's name to confirm", ""))
            div.actions {
                button.primary.danger { "Delete topic" } a.button href=(path(&["topics", name])) { "Cancel" }
            }
        }
    }
}
