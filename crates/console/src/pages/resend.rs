//! Sends a record again, or a dead letter back to its topic, as it is or with an edited value.
//!
//! The console copies the bytes itself, so they are exact and never pass the browser. A masked record goes
//! only to a topic in which the same rules mask it. It cannot be edited: the form would have to show the hidden
//! fields, or would write the mark in their place.
//!
//! A dead letter's origin is the topic and partition that its headers name. Its receipt is the console's note that
//! it was sent back. `visit.record` adds a detail to the audit line of the change.

use klamm_backlog::dead_letters::{self, LetterId};
use klamm_client::unstable::is_incomplete_dead_letter;
use klamm_client::{AclOperation, Delivered, Header, Producer, ProducerRecord, Record, Topic};
use klamm_serdes::VALUE_HEADER;
use maud::{Html, html};

use super::record::{first, place, uncommitted_notice};
use super::{browser, letters, produce};
use crate::address::Fields;
use crate::limits::SHOWN_BYTES_MAX;
use crate::masks::Mask;
use crate::problem::{Need, Problem, Result};
use crate::records::{Content, Reader, read_at, uncommitted};
use crate::text::hex;
use crate::view::{Page, form, json};
use crate::visit::Visit;
use crate::visit::receipts::Receipt;

/// The box that confirms sending a record that is not committed, or a dead letter for a second time.
const ANYWAY: &str = "anyway";

/// Sends records of one topic for one visitor.
pub(super) struct Sender<'v> {
    visit: &'v Visit,
    topic: &'v str,
    reader: Reader,
    producer: Producer,
    /// Whether a dead letter is sent back although it has a receipt.
    repeats: bool,
}

/// The value of a copy.
pub(super) enum Value {
    Same,
    Edited(Option<Vec<u8>>),
}

pub(super) async fn show(
    visit: &Visit,
    topic: &str,
    partition: &str,
    offset: &str,
) -> Result<Page> {
    let batch = read_at(visit, topic, partition, offset).await?;
    let record = first(&batch);
    check_intact(&record)?;
    let index = batch.partition().partition;
    let origin = dead_letters::origin(&record);
    let title = if origin.is_some() {
        "Redrive a dead-letter record"
    } else {
        "Send a record again"
    };

    // Only a posted form may name the target, so that a link cannot choose it.
    let posted = visit
        .fields
        .posted()
        .find(|(name, _)| *name == "topic")
        .map(|(_, target)| target);
    let target = posted
        .or(origin.as_ref().map(|origin| origin.topic))
        .unwrap_or(topic);

    let state = uncommitted(visit, &batch, record.offset).await?;
    let sent = letters::sent_notice(visit, topic, index, &record).await;
    let mut reader = Reader::new(visit, topic).await?;
    let is_masked = !reader.mask_of(&record).is_empty();
    let editor = if !visit.fields.has("edit") {
        None
    } else if is_masked {
        return Err(masked_edit());
    } else {
        Some(editor(visit, target, &reader.read(index, &record).await.value).await?)
    };

    let address = browser::record_address(topic, index, record.offset);
    let body = html! {
        (place(batch.partition(), &record))
        (uncommitted_notice(state))
        @if let Some(notice) = &sent { (notice) }
        form.card.padded.stack.narrow method="post" {
            p {
                "This writes a new record with the same key" @if editor.is_none() { ", value" } " and headers, "
                "and the current time as its timestamp. All consumers of the topic will receive it. The old record \
                 is kept."
            }
            @if origin.is_some() {
                p { "If the record is sent to its original topic, it is written to its original partition, without the \
                    error headers." }
            }
            label { "Topic" input name="topic" value=(target) autocomplete="off" spellcheck="false"; }
            (form::hidden("timestamp", &record.timestamp.to_string()))
            @if let Some(editor) = &editor { (editor) }
            @if state.is_some() || sent.is_some() { (form::checkbox(&visit.fields, ANYWAY, "Send it anyway")) }
            div.actions {
                button.primary { "Send" }
                @if editor.is_none() && !is_masked { a.button href={ (address) "/send?edit=on" } { "Edit the value" } }
                a.button href=(address) { "Cancel" }
            }
        }
    };
    Ok(Page::new(title, body))
}

pub(super) async fn send(
    visit: &Visit,
    topic: &str,
    partition: &str,
    offset: &str,
) -> Result<String> {
    let batch = read_at(visit, topic, partition, offset).await?;
    let record = first(&batch);
    let fields = &visit.fields;
    // The form has the timestamp of the record that the visitor saw.
    if fields.number("timestamp")? != Some(record.timestamp) {
        return Err(Problem::invalid(
            "A different record now has this offset. Review it before you send it.",
        ));
    }
    if !fields.has(ANYWAY) && uncommitted(visit, &batch, record.offset).await?.is_some() {
        return Err(Problem::invalid(
            "The record is not committed, and resending it would create a committed copy. Nothing was sent.",
        ));
    }

    let target = target(visit, fields.required("topic")?).await?;
    visit.record("target", &target.name);
    let sender = Sender {
        repeats: fields.has(ANYWAY),
        ..Sender::new(visit, topic).await?
    };
    let value = if fields.has("edited") {
        visit.record("edited", "value");
        Value::Edited(produce::encode(visit, &target.name, "value").await?)
    } else {
        Value::Same
    };

    let delivered = sender
        .send(batch.partition().partition, &record, &target, value)
        .await?;
    let delivered = delivered.ok_or_else(|| {
        Problem::invalid("The record has already been redriven. Nothing was sent.")
    })?;
    Ok(produce::address_of_written(visit, &target.name, delivered).await)
}

/// Returns a topic to send to. A producer would create a missing one.
pub(super) async fn target(visit: &Visit, name: &str) -> Result<std::sync::Arc<Topic>> {
    visit
        .cluster
        .topic(name)
        .await
        .map_err(|problem| problem.needing(&[Need::topic(AclOperation::Write, name)]))
}

/// Rejects an incomplete dead-letter record, which consumers would mistake for the original.
fn check_intact(record: &Record<'_>) -> Result<()> {
    if is_incomplete_dead_letter(record.headers) {
        return Err(Problem::invalid(
            "This dead-letter record is incomplete, because its original was too large or already \
             deleted. If the original record still exists, open it and send that again.",
        ));
    }
    Ok(())
}

impl<'v> Sender<'v> {
    pub(super) async fn new(visit: &'v Visit, topic: &'v str) -> Result<Self> {
        let reader = Reader::new(visit, topic).await?;
        let producer = produce::producer(visit)?;
        Ok(Self {
            visit,
            topic,
            reader,
            producer,
            repeats: false,
        })
    }

    /// Writes a copy of a record of this partition. `None` if it is a dead letter that was sent back before.
    pub(super) async fn send(
        &self,
        partition: i32,
        record: &Record<'_>,
        target: &Topic,
        value: Value,
    ) -> Result<Option<Delivered>> {
        check_intact(record)?;

        // A dead letter counts as sent back only if it goes to its origin. Any other copy keeps the headers that
        // name the origin, and with them the origin's masks.
        let origin = dead_letters::origin(record).filter(|origin| origin.topic == &*target.name);
        let mask = self.check_masks(record, &target.name, origin.is_none())?;

        let letter = origin
            .is_some()
            .then(|| LetterId::new(self.topic, partition, record.offset, record.timestamp));
        let mut headers: Vec<Header<'_>> = match &letter {
            Some(letter) => dead_letters::headers_of_copy(record, letter),
            None => record.headers.collect(),
        };
        let value = match &value {
            Value::Same => record.value,
            Value::Edited(_) if !mask.is_empty() => return Err(masked_edit()),
            Value::Edited(bytes) => {
                // The header names the schema of the old value, and readers would trust it more than the new one.
                headers.retain(|header| header.key != VALUE_HEADER.as_bytes());
                bytes.as_deref()
            }
        };

        // A letter returns to its original partition, and a copy within a topic stays in its own. Otherwise, or if
        // the target lacks that partition, the key decides.
        let own = (*target.name == *self.topic).then_some(partition);
        let partition = origin.map_or(own, |origin| origin.partition);
        let partition =
            match partition.filter(|index| (0..target.partitions.len() as i32).contains(index)) {
                Some(index) => Some(index),
                None => produce::partition_of(self.visit, target, record.key).await,
            };
        let copy = ProducerRecord {
            topic: &target.name,
            partition,
            timestamp_ms: None,
            key: record.key,
            value,
            headers: &headers,
        };
        match &letter {
            Some(letter) => self.write_once(letter, copy, &mask).await,
            None => self.write(copy, &mask).await.map(Some),
        }
    }

    /// The letter is claimed before the write, so it stays marked if the answer is lost or the visitor leaves.
    async fn write_once(
        &self,
        letter: &LetterId,
        copy: ProducerRecord<'_>,
        mask: &Mask,
    ) -> Result<Option<Delivered>> {
        let receipts = &self.visit.console.receipts;
        // The claim returns the earlier receipt, or marks the letter as unconfirmed if it has none.
        let before = receipts.claim(letter);
        if before.is_some() && !self.repeats {
            return Ok(None);
        }

        let outcome = self.write(copy, mask).await;
        match &outcome {
            Ok(Delivered {
                partition,
                offset,
                timestamp_ms,
                ..
            }) => {
                let receipt = Receipt::Sent {
                    partition: *partition,
                    offset: *offset,
                    time_ms: *timestamp_ms,
                };
                receipts.set(letter, Some(receipt));
            }
            // A refusal wrote no copy, so the claim is taken back. After any other failure the copy
            // may exist.
            Err(problem) if problem.status.is_client_error() => receipts.set(letter, before),
            Err(_) => {}
        }
        outcome.map(Some)
    }

    async fn write(&self, copy: ProducerRecord<'_>, mask: &Mask) -> Result<Delivered> {
        let delivery = async { Ok(self.producer.send(copy).await?.await?) };
        delivery
            .await
            .map_err(|problem: Problem| match problem.status.as_u16() {
                // A broker that validates records may quote the field that it refuses.
                400 if !mask.is_empty() => Problem::invalid(
                    "The broker rejected the record. The reason is hidden, because it may contain \
                        masked fields.",
                ),
                _ => problem.needing(&[Need::topic(AclOperation::Write, copy.topic)]),
            })
    }

    /// Returns the record's mask. Fails if the target might not mask the record by the same rules.
    fn check_masks(&self, record: &Record<'_>, target: &str, keeps_origins: bool) -> Result<Mask> {
        let sight = &self.reader.sight;
        let mask = self.reader.mask_of(record);
        let there = sight.of_topic(target);
        let there = if keeps_origins {
            sight.of_record(&there, record)
        } else {
            there
        };
        // A guess masks too much, which proves nothing about the target.
        if !there.includes(&mask) || sight.is_guessing() && target != self.topic {
            return Err(Problem::forbidden(format!(
                "Data in this record is masked for you, and might not be masked in {target}. It was not sent."
            )));
        }
        Ok(mask)
    }
}

/// Returns the fields for a new value. They begin with the old one, in the format that gives it back.
async fn editor(visit: &Visit, target: &str, value: &Content<'_>) -> Result<Html> {
    let has_schema = produce::has_schema(visit, target, "value").await;
    // The formats are those of the produce form. The empty one is plain text.
    let (format, text) = match value {
        Content::Null => ("null", String::new()),
        Content::Masked => return Err(masked_edit()),
        Content::Decoded(text) => (
            "schema",
            json::indented(text).unwrap_or_else(|| text.clone()),
        ),
        // A text area would turn a carriage return into a line feed, so such text is edited as hex. Connect's
        // envelope is JSON, which means the same with either.
        Content::Enveloped(envelope) => ("", envelope.stored().to_owned()),
        Content::Text(text) if text.contains('\r') => ("hex", hex(text.as_bytes())),
        Content::Text(text) => (if has_schema { "schema" } else { "" }, (*text).to_owned()),
        Content::Bytes(bytes, _) => ("hex", hex(bytes)),
    };

    if text.len() > SHOWN_BYTES_MAX {
        return Err(Problem::invalid(
            "The value is too large to edit here. Download it, and use klamm produce.",
        ));
    }

    // A form that is shown again after a post keeps what the visitor has typed.
    let stored = Fields::of(&[("value", &text), ("value-format", format)]);
    let fields = if visit.fields.posted().next().is_some() {
        &visit.fields
    } else {
        &stored
    };
    let hint = "";
    let rows = 8;
    Ok(html! {
        (form::hidden("edited", "on"))
        (form::area(fields, "value", "Value", hint, rows))
        div.row { (form::select(fields, "value-format", "Value format", produce::formats(visit))) }
        @if visit.registry().is_some() { (produce::without_schema_box(fields)) }
    })
}

fn masked_edit() -> Problem {
    Problem::forbidden("The record is masked for you, so it can only be sent unchanged.")
}
