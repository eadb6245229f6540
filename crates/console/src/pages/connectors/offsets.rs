//! A connector's offsets. Connect changes them only while the connector is stopped.
//!
//! The browser keeps the `live` part of a page up to date. `visit.record` adds a detail to the audit line of a
//! change.

use klamm_client::{AclOperation, OffsetSpec, TopicPartition};
use maud::{Html, html};
use reqwest::Method;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::Connector;
use crate::address::path;
use crate::cluster::list_offsets;
use crate::connect::{fingerprint, items, text};
use crate::limits::SHOWN_BYTES_MAX;
use crate::masks::MASKED;
use crate::pages::{browser, done};
use crate::problem::{Problem, Result};
use crate::text::{count, cut, known};
use crate::view::table::Column::{Action, Long, Number};
use crate::view::table::{PageOfRows, cells};
use crate::view::{empty, form, link, live};
use crate::visit::Visit;

const CELL_BYTES_MAX: usize = 4000;

pub(super) async fn show(connector: &Connector<'_>) -> Result<Html> {
    if !connector.is_sink() && connector.are_offsets_masked().await? {
        return Ok(empty(
            MASKED,
            "A source's offsets may contain values of fields that are masked for you.",
        ));
    }

    let mut all = stored(connector).await?;
    // A sink's offsets sort by topic and partition. A source's have neither, and sort by their JSON.
    all.sort_by_cached_key(|stored| (partition_of(stored), stored["partition"].to_string()));
    let is_stopped = connector.status["connector"]["state"] == "STOPPED";
    let page = PageOfRows::new(connector.visit, &all);
    let nothing = empty("No offsets", "The connector has not committed any offsets.");
    let table = if connector.is_sink() {
        sink_table(connector, &page, nothing, is_stopped).await
    } else {
        page.table([Long("Partition"), Long("Offset"), Action], nothing, |stored| {
            let [partition, offset] = ["partition", "offset"].map(|part| connector.secrets.redact(&stored[part].to_string()));
            // Browsers drop the first line break of a text area, so one is added.
            let field = html! { label { "Offset as JSON; null removes it" textarea name="offset" rows="6" { "\n" (offset) } } };
            // An offset with a redacted secret is not editable, since saving would store the stand-in. Nor is a
            // huge one.
            let is_exact = offset == stored["offset"].to_string().as_str() && offset.len() < SHOWN_BYTES_MAX;
            let code = |text: &str| html! { code { (cut(text, CELL_BYTES_MAX)) } };
            cells![code(&partition), code(&offset), editor(stored, is_stopped && is_exact, field)]
        })
    };

    // These buttons post to the connector's own page, and the field `offsets` leads back to this tab.
    let control = |value: &str, label: &str| {
        html! {
            form method="post" action=(path(&["connectors", connector.name])) {
                (form::hidden("offsets", "on")) button name="do" value=(value) { (label) }
            }
        }
    };
    let question = "Reset all offsets? When it resumes, the connector starts from scratch and may repeat all its data.";
    // A stopped connector's table has forms, which a live update would replace while they are filled in.
    Ok(if is_stopped {
        html! {
            div.actions.changes {
                (control("resume", "Resume"))
                (form::confirm("reset", "Reset all offsets", question, form::hidden("reset", "on")))
            }
            (table)
        }
    } else {
        html! {
            div.actions.changes { (control("stop", "Stop to change offsets")) }
            (live("offsets", table))
        }
    })
}

/// Resets all offsets, or sets that of one partition. Returns the address of the next page.
pub(crate) async fn change(visit: &Visit, name: &str) -> Result<String> {
    let connector = Connector::of(visit, name, AclOperation::Alter).await?;
    let path = ["connectors", name, "offsets"];
    let no_query = None;
    let next = done(&["connectors", name, "offsets"], "saved");
    let redacted =
        |problem: Problem| Problem::new(problem.status, connector.secrets.redact(&problem.text));
    if visit.fields.has("reset") {
        visit.record("reset", "all");
        return connector
            .connect
            .send(Method::DELETE, &path, no_query, String::new())
            .await
            .map(|_| next)
            .map_err(redacted);
    }

    // The form names the partition by a hash, since a source's partition may hold a secret.
    let all = stored(&connector).await?;
    let stored = all
        .iter()
        .find(|offset| fingerprint(&offset["partition"]) == visit.fields.get("partition"));
    let stored = stored
        .ok_or_else(|| Problem::invalid("The connector has no offset for this partition."))?;

    let offset = if connector.is_sink() {
        let offset = visit
            .fields
            .number::<i64>("offset")?
            .filter(|offset| *offset >= 0);
        let offset = offset.ok_or_else(|| Problem::invalid("Fill in an offset of 0 or more."))?;
        visit.record("partition", partition_of(stored));
        visit.record("offset", offset);
        json!({"kafka_offset": offset}).to_string()
    } else {
        // The text goes on as it was typed, so that its numbers keep their digits.
        let json = serde_json::from_str::<&RawValue>(visit.fields.get("offset"));
        json.map_err(|error| Problem::invalid(format!("The offset is not JSON: {error}.")))?
            .get()
            .to_owned()
    };

    let body = format!(
        r#"{{"offsets":[{{"partition":{},"offset":{offset}}}]}}"#,
        stored["partition"]
    );
    connector
        .connect
        .send(Method::PATCH, &path, no_query, body)
        .await
        .map(|_| next)
        .map_err(redacted)
}

async fn stored(connector: &Connector<'_>) -> Result<Vec<Value>> {
    let answer = connector
        .connect
        .call(
            Method::GET,
            &["connectors", connector.name, "offsets"],
            None,
        )
        .await?;
    Ok(items(&answer["offsets"]).to_vec())
}

async fn sink_table(
    connector: &Connector<'_>,
    page: &PageOfRows<'_, Value>,
    nothing: Html,
    is_stopped: bool,
) -> Html {
    let partitions: Vec<_> = page.items.iter().map(partition_of).collect();
    // The lag is unknown to a visitor who may not describe the topics.
    let ends = list_offsets(
        &connector.visit.cluster.admin,
        &partitions,
        OffsetSpec::Latest,
    )
    .await
    .unwrap_or_default();

    page.table([Long("Topic"), Number("Partition"), Number("Next offset"), Number("Lag"), Action], nothing, |stored| {
        let name = partition_of(stored);
        let offset = stored["offset"]["kafka_offset"].as_i64();
        let field = html! { label { "Next offset of " (name) input name="offset" value=[offset] inputmode="numeric"; } };
        cells![
            link("topics", &name.topic),
            name.partition,
            html! { a href=(browser::address(&name, offset)) { (known(offset, |offset| offset.to_string())) } },
            known(ends.get(&name).zip(offset), |(end, offset)| count((end - offset).max(0))),
            editor(stored, is_stopped, field),
        ]
    })
}

fn editor(stored: &Value, is_offered: bool, field: Html) -> Html {
    let id = fingerprint(&stored["partition"]);
    let question =
        "The connector will resume from this offset, skipping or repeating the records in between.";
    html! {
        @if is_offered { (form::confirm(&format!("edit-{id}"), "Change", question, html! { (form::hidden("partition", &id)) (field) })) }
    }
}

fn partition_of(stored: &Value) -> TopicPartition {
    let index = stored["partition"]["kafka_partition"]
        .as_i64()
        .unwrap_or_default();
    TopicPartition::new(text(&stored["partition"]["kafka_topic"]), index as i32)
}
