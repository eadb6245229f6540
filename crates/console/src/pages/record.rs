//! One record in full, and the download of its bytes.
//!
//! A mask is the set of rules that hide fields of a record from this visitor. `Reader::read` decodes a record and
//! applies its mask.

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use klamm_backlog::dead_letters;
use klamm_client::{Record, Records, TopicPartition};
use klamm_filter::Json;
use klamm_reader::Change;
use klamm_serdes::{Payload, SchemaId};
use maud::{Html, html};

use super::{browser, letters, schemas};
use crate::address::path;
use crate::limits::SHOWN_BYTES_MAX;
use crate::masks::Mask;
use crate::problem::{Problem, Result, no_such_page};
use crate::records::{Content, MaskedRecord, Reader, UncommittedReason, read_at, uncommitted};
use crate::text::{cut, hex_dump, size};
use crate::view::content::{self, Cell, preview};
use crate::view::table::Column::Long;
use crate::view::table::{PageOfRows, cells};
use crate::view::time::stamp;
use crate::view::{Page, facts, json, link, section};
use crate::visit::Visit;

/// A dump takes five times the space of its bytes.
const DUMPED_BYTES_MAX: usize = SHOWN_BYTES_MAX / 8;

pub(super) async fn show(
    visit: &Visit,
    topic: &str,
    partition: &str,
    offset: &str,
) -> Result<Page> {
    let batch = read_at(visit, topic, partition, offset).await?;
    let record = first(&batch);
    let name = batch.partition();
    let seen = Reader::new(visit, topic)
        .await?
        .read(name.partition, &record)
        .await;

    let (key, value) = tokio::join!(
        part(
            visit,
            topic,
            "Key",
            Payload::key_of(&record),
            &seen.key,
            &seen.mask
        ),
        part(
            visit,
            topic,
            "Value",
            Payload::value_of(&record),
            &seen.value,
            &seen.mask
        ),
    );

    // Only a dead letter has an origin: its headers name the topic in which it failed. `sent` is the notice that it
    // was sent back there.
    let origin = dead_letters::origin(&record);
    let state = uncommitted(visit, &batch, record.offset).await?;
    let sent = letters::sent_notice(visit, topic, name.partition, &record).await;
    let send = html! {
        a.button.changes href={ (browser::record_address(topic, name.partition, record.offset)) "/send" } {
            (if origin.is_some() { "Redrive…" } else { "Send again…" })
        }
    };

    // The article is also what a row of a list unfolds to.
    let body = html! {
        (place(name, &record))
        @if !seen.mask.is_empty() { (browser::mask_notice(&seen.mask)) }
        article.stack {
            (uncommitted_notice(state))
            @if let Some(origin) = &origin {
                p.notice.plain {
                    "This is a dead-letter record from " (letters::origin_link(origin)) ". "
                    a href=(path(&["topics", topic, "dead-letters"])) { "List all" }
                }
            }
            @if let Some(notice) = sent { (notice) }
            (change(visit, &seen.value)) (key) (value) (headers(visit, &seen))
            div.again { (send) }
        }
    };

    let actions = html! {
        a.button href=(browser::address(name, Some(record.offset))) { "Browse from here" }
        (send)
        a.button.changes href=(path(&["topics", topic, "produce"])) { "Produce record" }
    };
    Ok(Page::new("Record", body).actions(actions))
}

/// Returns the stored bytes of a record's key or value as a file.
pub(super) async fn download(
    visit: &Visit,
    topic: &str,
    partition: &str,
    offset: &str,
    part: &str,
) -> Result<Response> {
    let batch = read_at(visit, topic, partition, offset).await?;
    let record = first(&batch);
    if !Reader::new(visit, topic).await?.mask_of(&record).is_empty() {
        return Err(Problem::forbidden(
            "The record is masked for you, so its bytes cannot be downloaded.",
        ));
    }

    let bytes = if part == "key" {
        record.key
    } else {
        record.value
    };
    let bytes = bytes.ok_or_else(no_such_page)?.to_vec();
    // The audit log records the download as an export.
    crate::visit::audit::Export::of_one_record(visit, topic);
    Ok((
        [
            (CONTENT_TYPE, "application/octet-stream"),
            (CONTENT_DISPOSITION, "attachment"),
        ],
        bytes,
    )
        .into_response())
}

pub(super) fn first(batch: &Records) -> Record<'_> {
    batch
        .iter()
        .flatten()
        .next()
        .expect("read_at has checked the first record")
}

pub(super) fn place(name: &TopicPartition, record: &Record<'_>) -> Html {
    facts(&[
        ("Topic", &link("topics", &name.topic)),
        ("Partition", &name.partition),
        ("Offset", &record.offset),
        ("Time (UTC)", &stamp(record.timestamp)),
    ])
}

pub(super) fn uncommitted_notice(state: Option<UncommittedReason>) -> Html {
    html! {
        @match state {
            None => {}
            Some(UncommittedReason::Aborted) => p.notice.bad {
                strong { "Aborted." } " This record's transaction was aborted, so consumers with read_committed never receive it."
            },
            Some(UncommittedReason::Undecided) => p.notice.warning {
                strong { "Not committed yet." } " This record is in or after an open transaction, and may still be aborted."
            },
        }
    }
}

/// Shows what a change event did to its row.
fn change(visit: &Visit, value: &Content<'_>) -> Html {
    let json = value.text().and_then(Json::parse);
    let Some(change) = json.as_ref().and_then(Change::of) else {
        return html! {};
    };

    let columns = PageOfRows::by("columns-page", visit, &change.columns).table(
        [Long("Column"), Long("Value")],
        html! {},
        |column| {
            cells![
                column.name,
                html! { code { (Cell::of_column(column).markup) } }
            ]
        },
    );
    html! {
        section {
            div.summary { h2 { "Change" } (content::operation(change.operation)) }
            (columns)
        }
    }
}

/// Shows a key or a value from its decoded and masked `content`. `payload` has the stored bytes, and is `None` for
/// null. It gives only the schema's id and, unless the record is masked, the size.
async fn part(
    visit: &Visit,
    topic: &str,
    title: &str,
    payload: Option<Payload<'_>>,
    content: &Content<'_>,
    mask: &Mask,
) -> Html {
    let as_text = |text: &str| {
        (
            json::pretty(text).unwrap_or_else(|| html! { (cut(text, SHOWN_BYTES_MAX)) }),
            text.len() > SHOWN_BYTES_MAX,
        )
    };
    let Some(payload) = payload else {
        return section(title, preview(content));
    };

    let (kind, (shown, is_cut)) = match content {
        Content::Null | Content::Masked => {
            return section(title, html! { div { (preview(content)) } });
        }
        Content::Text(text) => ("text", as_text(text)),
        Content::Decoded(json) => ("decoded", as_text(json)),
        Content::Enveloped(envelope) => (
            "the payload of Connect's envelope",
            as_text(envelope.payload()),
        ),
        Content::Bytes(bytes, _) => {
            let dumped = &bytes[..bytes.len().min(DUMPED_BYTES_MAX)];
            (
                "binary",
                (
                    html! { span.dump { (hex_dump(dumped)) } },
                    dumped.len() < bytes.len(),
                ),
            )
        }
    };

    // The schema's id is in a header, or else at the start of the bytes.
    let id = SchemaId::take(&mut payload.header.unwrap_or(payload.bytes));
    let schema = match id {
        Some(id) if matches!(content, Content::Decoded(_)) => {
            schemas::of_record(visit, id, &format!("{topic}-{}", title.to_lowercase())).await
        }
        _ => html! {},
    };

    html! {
        section {
            div.summary {
                h2 { (title) }
                @if mask.is_empty() { span { (size(payload.bytes.len() as i64)) ", " (kind) } }
                @if let Some(number) = content.integer() { span { "as an integer: " (number) } }
                (schema)
                @if mask.is_empty() { a href={ (path(&visit.segments())) "/" (title.to_lowercase()) } { "Download" } }
            }
            @if let Content::Bytes(_, Some(reason)) = content {
                p.notice.warning { "Not decoded: " (reason) "." }
            }
            @if is_cut {
                p.notice.warning { "Only the beginning is shown." @if mask.is_empty() { " The download contains the full content." } }
            }
            // Browsers drop the first line break of a `pre`, so one is added.
            pre.card { "\n" (shown) }
        }
    }
}

fn headers(visit: &Visit, seen: &MaskedRecord<'_>) -> Html {
    let title = if seen.has_more_headers {
        "The first headers"
    } else {
        "Headers"
    };
    let table = PageOfRows::new(visit, &seen.headers).table(
        [Long("Name"), Long("Value")],
        html! {},
        |(name, value)| {
            // Dead-letter topics carry whole stack traces in headers.
            let value = match value.text() {
                Some(text) if !matches!(value, Content::Masked) => {
                    html! { code.lines { (cut(text, DUMPED_BYTES_MAX)) } }
                }
                _ => preview(value),
            };
            cells![preview(&Content::plain(Some(name))), value]
        },
    );
    html! { @if !seen.headers.is_empty() { (section(title, table)) } }
}
