//! The dead letters in a topic: where each came from, why it failed and whether it was sent back, and the
//! sending of many at once. They are read with the visitor's own rights and masks.
//!
//! To send a letter back is to write a copy of it to the topic that it came from. A receipt is the console's memory
//! of that, and ends with the process. But each copy names its letter in a header, so a `CopySearch` can read the
//! topics of origin and restore the receipts. A `Picker` fetches the committed batch at an offset. `visit.record`
//! adds a detail to the audit line of a change.

use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::dead_letters::{self, CopySearch, LetterId};
use klamm_client::unstable::is_incomplete_dead_letter;
use klamm_client::{Header, Record, Topic};
use maud::{Html, html};
use tokio::time::Instant;

use super::resend::{self, Sender, Value};
use super::{browser, done};
use crate::address::{Fields, path};
use crate::limits::{BULK_LETTERS_MAX, BULK_TIME, PAGE_ROWS, PREVIEW_BYTES, SEARCH_TIME};
use crate::problem::{Problem, Result};
use crate::records::{
    Content, MaskedRecord, Picker, Reader, Row, SearchResult, find_copies, record_at, search,
};
use crate::text::{self, count, cut, plural};
use crate::view::content::preview;
use crate::view::table::Column::{Long, Short};
use crate::view::table::{cells, table};
use crate::view::time::{ago, stamp};
use crate::view::{Tone, badge, empty, form};
use crate::visit::Visit;
use crate::visit::receipts::Receipt;

/// The ends of the headers with an error's message: Connect's, Spring's, and that of Streams and share groups.
const MESSAGE_HEADERS: [&str; 3] = ["exception.message", "exception-message", "errors.message"];
const ERROR_BYTES_MAX: usize = 5 * PREVIEW_BYTES;

/// Chooses the letters of one sink, in a topic that several may share.
pub(super) struct OfConnector<'a> {
    pub(super) name: &'a str,
    pub(super) filter: &'a str,
}

/// A letter in a form, as `PARTITION.OFFSET.TIMESTAMP`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LetterPosition {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
}

/// The facts in the headers of a row's record.
#[derive(Default)]
struct Details {
    /// The topic of origin, and a link to the original record.
    origin: Option<(String, Html)>,
    error: Html,
    /// Whether the record is itself the copy of a letter.
    has_failed_again: bool,
    /// Whether the record lacks part of its original.
    is_incomplete: bool,
}

/// Renders a page of a topic's letters, or of those of one connector.
pub(super) async fn list(
    visit: &Visit,
    topic: &Topic,
    connector: Option<OfConnector<'_>>,
) -> Result<Html> {
    let name = &*topic.name;
    let found = find(
        visit,
        topic,
        connector.as_ref().map_or("", |connector| connector.filter),
    )
    .await?;
    let (details, copies) = details(visit, name, &found.rows).await?;
    // The search adds its receipts before the rows look them up. It is not whole if it may have missed a copy.
    let is_whole = find_copies(visit, &copies).await;

    let receipt = |row: &Row| {
        visit
            .console
            .receipts
            .get(&LetterPosition::of(row).letter(name))
    };
    // Only an intact record that specifies its origin can be redriven in bulk.
    let is_unsent = |row: &Row| {
        let details = &details[&LetterPosition::of(row)];
        details.origin.is_some() && !details.is_incomplete && receipt(row).is_none()
    };
    let rows = found.rows.iter().map(|row| {
        let details = &details[&LetterPosition::of(row)];
        let send = browser::record_address(name, row.partition, row.offset) + "/send";
        cells![
            html! {
                input.changes type="checkbox" form="ticked" name="letters" value=(LetterPosition::of(row).written())
                    disabled[!is_unsent(row)] aria-label={ "Select offset " (row.offset) " of partition " (row.partition) };
                (browser::time_link(name, row))
                @if let Some((_, link)) = &details.origin { small { "from " (link) } }
            },
            html! { div.lines-3 { (details.error) } },
            html! { code.lines-3 { (row.value) } },
            html! {
                div.letter {
                    @if let Some((receipt, (origin, _))) = receipt(row).zip(details.origin.as_ref()) {
                        (receipt_badge(origin, receipt))
                    } @else if details.is_incomplete {
                        (badge(Tone::Warning, "Incomplete"))
                    } @else {
                        @if details.has_failed_again { (badge(Tone::Warning, "Failed again")) }
                        a.button.small.changes href=(send) { "Redrive…" }
                        // A value that is masked for the visitor cannot be edited.
                        @if row.mask.is_empty() { a.button.small.changes href={ (send) "?edit=on" } { "Edit…" } }
                    }
                }
            },
        ]
    });

    let unsent: Vec<_> = found
        .rows
        .iter()
        .filter(|row| is_unsent(row))
        .map(|row| LetterPosition::of(row).written())
        .collect();
    Ok(html! {
        (form::filter(&visit.fields, "Search in key, value or error", html! {}))
        (browser::notices(&found))
        @if !is_whole { (incomplete_notice()) }
        @if !unsent.is_empty() { (bulk_actions(name, &unsent, connector.as_ref())) }
        div #records {
            (table([Short("Time (UTC)"), Long("Error"), Long("Value"), Short("State")], rows))
            @if found.rows.is_empty() && found.cursor.is_empty() { (empty("No dead letters", "The search has reached the end.")) }
        }
        (pager(visit, &found))
    })
}

/// Sends the chosen letters back in the order of their offsets, and stops at the first that fails.
/// Letters with a receipt are skipped, so the same form can be sent again.
pub(super) async fn send_back(visit: &Visit, topic: &str) -> Result<String> {
    let topic = visit.cluster.topic(topic).await?;
    let places = posted_places(&visit.fields)?;
    visit.record("letters", places.len());

    let sender = Sender::new(visit, &topic.name).await?;
    let mut picker = Picker::new(visit, &topic.name)?;
    let mut sent = Vec::new();
    let deadline = Instant::now() + BULK_TIME;
    // A failure is returned only after the audit line has the letters that were sent before it.
    let mut outcome = Ok(());
    for place in places {
        match send_one(visit, &sender, &mut picker, place, deadline).await {
            Ok(true) => sent.push(place),
            Ok(false) => {}
            Err(mut problem) => {
                let LetterPosition {
                    partition, offset, ..
                } = place;
                let before = plural(sent.len(), "record");
                problem.text += &format!(
                    " Sending stopped at offset {offset} of partition {partition}, after {before}."
                );
                outcome = Err(problem);
                break;
            }
        }
    }

    visit.record("sent", sent.len());
    // The first and the last offset of each partition fit into one line, and a list of hundreds would not.
    for run in sent.chunk_by(|first, second| first.partition == second.partition) {
        visit.record(
            "offsets",
            format!(
                "{}:{}-{}",
                run[0].partition,
                run[0].offset,
                run[run.len() - 1].offset
            ),
        );
    }

    outcome?;
    // The visitor returns to the page that had the form: the topic's, or a connector's.
    Ok(match visit.fields.get("connector") {
        "" => done(&["topics", &topic.name, "dead-letters"], "sent"),
        connector => done(&["connectors", connector, "dead-letters"], "sent"),
    })
}

/// Says that a dead letter was sent back; `None` if that is not known, and for any other record.
pub(super) async fn sent_notice(
    visit: &Visit,
    topic: &str,
    partition: i32,
    record: &Record<'_>,
) -> Option<Html> {
    let origin = dead_letters::origin(record)?;
    let receipts = &visit.console.receipts;
    let letter = LetterId::new(topic, partition, record.offset, record.timestamp);
    // The search may also confirm a receipt that is unconfirmed.
    if !matches!(receipts.get(&letter), Some(Receipt::Sent { .. })) {
        let mut copies = CopySearch::default();
        copies.add(letter.clone(), &origin);
        find_copies(visit, &copies).await;
    }

    Some(match receipts.get(&letter)? {
        Receipt::Unconfirmed => html! {
            p.notice.warning { "This record may have been redriven to its original topic, but the broker did not \
                acknowledge the write." }
        },
        Receipt::Sent {
            partition,
            offset,
            time_ms,
        } => html! {
            p.notice.good {
                "This record was redriven at " (stamp(time_ms)) " " span.zone { "UTC" } ". "
                a href=(copy_address(origin.topic, partition, offset)) { "Open the new record" }
            }
        },
    })
}

/// Follows the search until it has some rows, or with the field `many` up to as many as can be sent at once.
async fn find(visit: &Visit, topic: &Topic, filter: &str) -> Result<SearchResult> {
    let wanted = if visit.fields.has("many") {
        BULK_LETTERS_MAX
    } else {
        PAGE_ROWS
    };
    let mut own = visit.clone();
    let deadline = Instant::now() + SEARCH_TIME;
    let mut all = SearchResult {
        cursor: visit.fields.get("cursor").to_owned(),
        ..SearchResult::default()
    };

    loop {
        // `search` reads its parameters from a visit's fields. `q` is the text that the visitor searches for.
        own.fields = Fields::of(&[
            ("filter", filter),
            ("q", visit.fields.get("q")),
            ("cursor", &all.cursor),
        ]);
        let mut step = search(&own, topic).await?;
        step.rows.splice(..0, all.rows);
        step.warnings.extend(all.warnings);
        step.warnings.sort();
        step.warnings.dedup();
        all = step;
        // An empty cursor is the end of the search. A further step may bring a whole page, so it needs room for
        // one.
        if all.cursor.is_empty()
            || all.rows.len() + PAGE_ROWS > wanted
            || Instant::now() >= deadline
        {
            return Ok(all);
        }
    }
}

/// Reads the headers of each row's record, and prepares the search for the copies of those without a receipt.
async fn details(
    visit: &Visit,
    topic: &str,
    rows: &[Row],
) -> Result<(BTreeMap<LetterPosition, Details>, CopySearch)> {
    let mut all: BTreeMap<_, _> = rows
        .iter()
        .map(|row| (LetterPosition::of(row), Details::default()))
        .collect();

    let mut picker = Picker::new(visit, topic)?;
    let mut reader = Reader::new(visit, topic).await?;
    let mut copies = CopySearch::default();
    for (place, details) in &mut all {
        // A record that is gone since the search, or is not committed, keeps empty details.
        let Ok(batch) = picker.pick(place.partition, place.offset).await? else {
            continue;
        };
        let Some(record) = record_at(&batch, place.offset) else {
            continue;
        };
        // The reader applies the visitor's masks, since an error may quote the record.
        details.error = error(&reader.read(place.partition, &record).await);
        details.is_incomplete = is_incomplete_dead_letter(record.headers);
        details.has_failed_again = LetterId::of_copy(&record).is_some();

        let Some(origin) = dead_letters::origin(&record) else {
            continue;
        };
        details.origin = Some((origin.topic.to_owned(), origin_link(&origin)));
        let letter = place.letter(topic);
        if !matches!(
            visit.console.receipts.get(&letter),
            Some(Receipt::Sent { .. })
        ) {
            copies.add(letter, &origin);
        }
    }
    Ok((all, copies))
}

/// Returns whether the letter was sent now; `false` if it was sent back before.
async fn send_one(
    visit: &Visit,
    sender: &Sender<'_>,
    picker: &mut Picker,
    place: LetterPosition,
    deadline: Instant,
) -> Result<bool> {
    if Instant::now() >= deadline {
        return Err(Problem::unavailable(
            "The request reached its time limit. Redrive the remaining records in another request.",
        ));
    }

    let gone = || Problem::invalid("The dead-letter record no longer exists, or is not committed.");
    let batch = picker
        .pick(place.partition, place.offset)
        .await?
        .map_err(|_| gone())?;
    // Another timestamp means that another record has this offset now, as in a topic that was created again.
    let record =
        record_at(&batch, place.offset).filter(|record| record.timestamp == place.timestamp_ms);
    let record = record.ok_or_else(gone)?;

    let unnamed = || Problem::invalid("The record's headers do not specify its original topic.");
    let target = resend::target(
        visit,
        dead_letters::origin(&record).ok_or_else(unnamed)?.topic,
    )
    .await?;
    Ok(sender
        .send(place.partition, &record, &target, Value::Same)
        .await?
        .is_some())
}

fn posted_places(fields: &Fields) -> Result<BTreeSet<LetterPosition>> {
    let written = fields
        .posted()
        .filter(|(name, _)| *name == "letters")
        .flat_map(|(_, list)| list.split(' '));
    match written
        .map(LetterPosition::read)
        .collect::<Option<BTreeSet<_>>>()
    {
        Some(places) if (1..=BULK_LETTERS_MAX).contains(&places.len()) => Ok(places),
        _ => Err(Problem::invalid(format!(
            "Select between 1 and {BULK_LETTERS_MAX} records."
        ))),
    }
}

fn bulk_actions(topic: &str, unsent: &[String], connector: Option<&OfConnector<'_>>) -> Html {
    let action = path(&["topics", topic, "dead-letters"]);
    let back = form::hidden(
        "connector",
        connector.map_or("", |connector| connector.name),
    );
    let question = "Each record is written to its original topic, oldest first, and its consumers receive it again.";
    let all = html! { (back) (form::hidden("letters", &unsent.join(" "))) };
    html! {
        div.actions.changes {
            form #ticked method="post" action=(action) { (back) button { "Redrive selected records" } }
            (form::confirm_to(&action, "unsent", &format!("Redrive all {}", count(unsent.len())), question, all))
        }
    }
}

fn pager(visit: &Visit, found: &SearchResult) -> Html {
    html! {
        nav.pager aria-label="Pages" {
            span { (plural(found.rows.len(), "dead-letter record")) ", newest first" }
            @if visit.fields.has("cursor") { a.button href=(visit.link(&[("cursor", "")])) { "First page" } }
            @if !found.cursor.is_empty() {
                @if !visit.fields.has("many") {
                    a.button href=(visit.link(&[("many", "on")])) { "Show up to " (BULK_LETTERS_MAX) }
                }
                a.button rel="next" href=(visit.link(&[("cursor", &found.cursor)])) { "Older records" }
            }
        }
    }
}

fn incomplete_notice() -> Html {
    html! {
        p.notice.plain {
            "A record that was redriven by another console, or before this console started, may not be marked as sent. "
            "Its original topic is too large to search, or you are not authorized to read it."
        }
    }
}

fn receipt_badge(origin: &str, receipt: Receipt) -> Html {
    match receipt {
        Receipt::Unconfirmed => badge(Tone::Warning, "Perhaps sent"),
        Receipt::Sent {
            partition,
            offset,
            time_ms,
        } => html! {
            a href=(copy_address(origin, partition, offset)) { (badge(Tone::Good, &format!("Sent {}", ago(time_ms)))) }
        },
    }
}

fn copy_address(topic: &str, partition: i32, offset: Option<i64>) -> String {
    offset.map_or_else(
        || path(&["topics", topic]),
        |offset| browser::record_address(topic, partition, offset),
    )
}

pub(super) fn origin_link(origin: &dead_letters::Origin<'_>) -> Html {
    let Some((partition, offset)) = origin.partition.zip(origin.offset) else {
        return crate::view::link("topics", origin.topic);
    };
    let address = browser::record_address(origin.topic, partition, offset);
    // The narrow column must not separate a number from its word.
    let place = format!(", partition\u{a0}{partition}, offset\u{a0}{offset}");
    html! { a href=(address) { (text::name(origin.topic)) (place) } }
}

fn error(seen: &MaskedRecord<'_>) -> Html {
    let header = |ends: &[&str]| {
        let is_wanted = |key: &[u8]| {
            ends.iter().any(|end| key.ends_with(end.as_bytes()))
                && dead_letters::is_context(&Header { key, value: None })
        };
        seen.headers
            .iter()
            .rev()
            .find(|(key, _)| is_wanted(key))
            .map(|(_, value)| value)
    };

    match header(&MESSAGE_HEADERS) {
        None => html! {},
        Some(Content::Text(message)) => {
            let trace = header(&["stacktrace"])
                .and_then(Content::text)
                .unwrap_or_default();
            html! { (cut(&with_root_cause(message, trace), ERROR_BYTES_MAX)) }
        }
        Some(other) => preview(other),
    }
}

/// Java's messages often end where their cause would begin, and only the stack trace has the cause.
fn with_root_cause(message: &str, trace: &str) -> String {
    let line = trace
        .lines()
        .rev()
        .find_map(|line| line.strip_prefix("Caused by: "));
    match line.map(|line| line.split_once(": ").map_or(line, |(_class, cause)| cause)) {
        Some(cause) if !message.contains(cause) => {
            format!("{}: {cause}", message.trim_end_matches([':', '.', ' ']))
        }
        _ => message.to_owned(),
    }
}

impl LetterPosition {
    fn of(row: &Row) -> Self {
        Self {
            partition: row.partition,
            offset: row.offset,
            timestamp_ms: row.timestamp_ms,
        }
    }

    fn read(text: &str) -> Option<Self> {
        let [partition, offset, timestamp] = Vec::from_iter(text.split('.')).try_into().ok()?;
        let partition = partition.parse().ok().filter(|index| *index >= 0)?;
        let offset = offset.parse().ok().filter(|offset| *offset >= 0)?;
        Some(Self {
            partition,
            offset,
            timestamp_ms: timestamp.parse().ok()?,
        })
    }

    fn written(self) -> String {
        format!("{}.{}.{}", self.partition, self.offset, self.timestamp_ms)
    }

    fn letter(self, topic: &str) -> LetterId {
        LetterId::new(topic, self.partition, self.offset, self.timestamp_ms)
    }
}
