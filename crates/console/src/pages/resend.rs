//! Sends a record again, or a dead letter back to its topic.
//!
//! The console copies the bytes itself, so they are exact and never pass the browser. A masked record goes
//! only to a topic in which the same rules mask it.

use klamm_client::{Header, ProducerRecord, Record};
use maud::html;

use super::record::{first, place};
use super::{browser, produce};
use crate::dead_letter;
use crate::masks::Mask;
use crate::problem::{Problem, Result};
use crate::records::{Reader, read_at};
use crate::view::{Page, form};
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit, topic: &str, partition: &str, offset: &str) -> Result<Page> {
    let batch = read_at(visit, topic, partition, offset).await?;
    let record = first(&batch);
    let origin = dead_letter::origin(&record);
    let title = if origin.is_some() { "Send a dead letter back" } else { "Send a record again" };
    let posted = visit.fields.posted().find(|(name, _)| *name == "topic").map(|(_, target)| target);
    let target = posted.or(origin.as_ref().map(|it| it.topic)).unwrap_or(topic);
    let body = html! {
        (place(batch.partition(), &record))
        form.card.padded.stack.narrow method="post" {
            p {
                "This writes a new record with the same key, value and headers, and with the time of now. "
                "All consumers of the topic will get it, and the old record stays."
            }
            @if origin.is_some() {
                p { "In the topic that it came from it gets its old partition, and loses the headers of the error." }
            }
            label { "Topic" input name="topic" value=(target) autocomplete="off" spellcheck="false"; }
            (form::hidden("timestamp", &record.timestamp.to_string()))
            div.actions {
                button.primary { "Send" }
                a.button href=(browser::record_address(topic, batch.partition().partition, record.offset)) { "Cancel" }
            }
        }
    };
    Ok(Page::new(title, body))
}

pub(super) async fn send(visit: &Visit, topic: &str, partition: &str, offset: &str) -> Result<String> {
    let batch = read_at(visit, topic, partition, offset).await?;
    let record = first(&batch);
    if visit.fields.number("timestamp")? != Some(record.timestamp) {
        return Err(Problem::invalid("Another record has this offset now. Look at it before you send it."));
    }
    let target = visit.cluster.topic(visit.fields.required("topic")?).await?;
    visit.record("target", &target.name);
    let origin = dead_letter::origin(&record).filter(|origin| origin.topic == &*target.name);
    let headers: Vec<Header<'_>> =
        record.headers.filter(|header| origin.is_none() || !dead_letter::is_context(header)).collect();
    let mask = check_masks(visit, topic, &record, &target.name, origin.is_none()).await?;
    let own = (*target.name == *topic).then_some(batch.partition().partition);
    let partition = origin.map_or(own, |origin| origin.partition);
    let copy = ProducerRecord {
        topic: &target.name,
        partition: partition.filter(|index| (0..target.partitions.len() as i32).contains(index)),
        timestamp_ms: None,
        key: record.key,
        value: record.value,
        headers: &headers,
    };
    produce::write(visit, copy).await.map_err(|problem| match problem.status.as_u16() {
        // A broker that validates records may quote the field that it refuses.
        400 if !mask.is_empty() => {
            Problem::invalid("The topic refused the record. The reason is masked too.")
        }
        _ => problem,
    })
}

/// Returns the record's mask.
async fn check_masks(
    visit: &Visit,
    topic: &str,
    record: &Record<'_>,
    target: &str,
    keeps_origins: bool,
) -> Result<Mask> {
    let reader = Reader::new(visit, topic).await?;
    let (mask, there) = (reader.mask_of(record), reader.sight.of_topic(target));
    let there = if keeps_origins { reader.sight.of_record(&there, record) } else { there };
    // A guess masks too much, which proves nothing about the target.
    if !there.includes(&mask) || reader.sight.is_guessing() && target != topic {
        return Err(Problem::forbidden(format!(
            "The record is masked for you, and might not be masked in {target}. Nothing was sent."
        )));
    }
    Ok(mask)
}
