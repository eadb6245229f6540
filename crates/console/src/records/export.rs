//! All matches of a search as a file, sent while it is read.
//!
//! A file is complete, or its download fails. An omission that is known in advance refuses the
//! export before it begins, and a later failure breaks the connection off. Records come oldest
//! first within each partition.

use std::fmt::Write;

use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::{StreamExt, stream};
use klamm_client::{Consumer, Records};
use klamm_filter::{Filter, Json};
use klamm_http::budget::Share;
use klamm_reader::Scan;
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::query::{Query, selected};
use super::reader::MaskedRecord;
use super::{Content, SHORT_WAIT_MS, consumer, csv, oversize_note};
use crate::limits::{
    EXPORT_BATCH_BYTES_MAX, EXPORT_PIECE_BYTES, EXPORT_TIME, FILTER_STEP, HEADERS_MAX, STEP_TIMEOUT,
};
use crate::masks::MASKED;
use crate::problem::{Problem, Result};
use crate::text::count;
use crate::view::time::date_time;
use crate::visit::{Visit, audit};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Format {
    JsonLines,
    Csv,
}

struct Export {
    query: Query,
    consumer: Consumer,
    scan: Scan,
    format: Format,
    deadline: Instant,
    /// The records in the pieces so far.
    written: usize,
    _share: Share,
}

pub(crate) async fn export(visit: &Visit, topic: &str, format: Format) -> Result<Response> {
    // The audit log gets one line at `begin`, and one with the count and the outcome when `line` is dropped. `end`
    // only sets that outcome.
    let mut line = audit::Export::new(visit, topic);
    // A refusal, such as a missing right to read, comes with the first records and can still get a page.
    let opened = async { Export::open(visit, topic, format).await?.next(visit).await }.await;
    let (export, piece) = opened.inspect_err(|problem| line.end(Some(problem)))?;
    let first = export.head() + &piece;
    line.begin();
    line.records = export.written;

    let rest = stream::try_unfold((export, line), |(export, mut line)| async move {
        if export.scan.is_done() {
            line.end(/* problem */ None);
            return Ok(None);
        }
        let (export, piece) = export.next(&line.visit).await.map_err(|problem| {
            tracing::warn!("the console aborted an export: {}", problem.text);
            std::io::Error::other(problem.text)
        })?;
        line.records = export.written;
        Ok::<_, std::io::Error>(Some((piece, (export, line))))
    });

    let (media_type, extension) = match format {
        Format::JsonLines => ("application/jsonl; charset=utf-8", "jsonl"),
        Format::Csv => ("text/csv; charset=utf-8", "csv"),
    };
    // The name goes between the quotes of a header.
    let name = topic.replace(
        |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c),
        "_",
    );
    let disposition = format!("attachment; filename=\"{name}.{extension}\"");
    let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
    Ok((
        [
            (CONTENT_TYPE, media_type),
            (CONTENT_DISPOSITION, &disposition),
        ],
        body,
    )
        .into_response())
}

impl Export {
    async fn open(visit: &Visit, topic: &str, format: Format) -> Result<Self> {
        // A file could not mark aborted or open records, so a search that includes them is refused.
        super::picker::require_committed(visit)?;
        // The share counts this export against the limit of running ones, until it is dropped.
        let _share = visit.take(&visit.console.budgets.exports)?;
        let query = Query::new(visit, &*visit.cluster.topic(topic).await?).await?;
        if let Some(warning) = query.warnings.first() {
            return Err(Problem::invalid(format!(
                "The export would be incomplete. {warning}"
            )));
        }

        let ranges = query.ranges(visit).await?;
        let total: i64 = ranges.values().map(|range| range.end - range.start).sum();
        if total as usize > query.read_max {
            return Err(Problem::invalid(format!(
                "The export would read {} records, but the search limit is {}. Raise “Read at most”, or start at a \
                 later position.",
                count(total),
                count(query.read_max)
            )));
        }

        let consumer = consumer(visit, query.isolation, SHORT_WAIT_MS)?;
        let scan = Scan::begin(&consumer, &ranges)?;
        Ok(Self {
            query,
            consumer,
            scan,
            format,
            deadline: Instant::now() + EXPORT_TIME,
            written: 0,
            _share,
        })
    }

    /// Spreadsheets take a file for UTF-8 only if it has a byte-order mark.
    fn head(&self) -> String {
        if self.format == Format::JsonLines {
            return String::new();
        }
        let mut names = Vec::from(["time (UTC)", "partition", "offset", "key"].map(str::to_owned));
        match &self.query.columns[..] {
            [] => names.extend(["value", "headers"].map(str::to_owned)),
            columns => names.extend(columns.iter().map(ToString::to_string)),
        }
        format!(
            "\u{feff}{}\r\n",
            Vec::from_iter(names.iter().map(|name| csv::text(name))).join(",")
        )
    }

    /// Returns the next lines. They may be none, since a search can go on for long without a match.
    async fn next(mut self, visit: &Visit) -> Result<(Self, String)> {
        visit
            .scan(async move { self.piece().await.map(|lines| (self, lines)) })
            .await?
    }

    async fn piece(&mut self) -> Result<String> {
        let mut lines = String::new();
        let pause = Instant::now() + FILTER_STEP;
        while !self.scan.is_done() && lines.len() < EXPORT_PIECE_BYTES && Instant::now() < pause {
            let next = timeout(STEP_TIMEOUT / 2, self.scan.next(&mut self.consumer)).await;
            let next = if Instant::now() < self.deadline {
                next.ok()
            } else {
                None
            };
            let late =
                || Problem::unavailable("The export took too long. Use klamm consume --filter.");
            if let Some((records, end)) = next.ok_or_else(late)?? {
                self.write(&records, end, &mut lines).await?;
            }
        }
        Ok(lines)
    }

    /// Appends a line for each match of the batch below the offset `end`.
    async fn write(&mut self, records: &Records, end: i64, lines: &mut String) -> Result<()> {
        if let Some(note) = oversize_note(records) {
            return Err(Problem::invalid(note));
        }

        // The visitor may lose the right to see masked fields while the export runs.
        self.query.reader.refresh().await?;
        for record in records {
            let record = record?;
            if record.offset >= end {
                break;
            }

            let seen = self
                .query
                .reader
                .read(records.partition().partition, &record)
                .await;
            // A failure of the registry leaves sound records undecoded or masked whole.
            let reader = &self.query.reader;
            if let Some(reason) = reader
                .decoder
                .outage()
                .or(reader.schemas.failure.as_deref())
            {
                return Err(Problem::unavailable(format!(
                    "Records cannot be decoded: {reason}."
                )));
            }

            // A record is an omission if the filter has no verdict on it, as when the field is masked.
            let is_match = self.query.admits(&seen);
            if let Some(gap) = self
                .query
                .omission()
                .or_else(|| self.unread_field(&seen, is_match))
            {
                let place = format!("partition {}, offset {}", seen.partition, seen.offset);
                return Err(Problem::invalid(format!(
                    "The export would be incomplete: at {place}, {gap}."
                )));
            }
            if !is_match {
                continue;
            }
            if seen.has_more_headers {
                return Err(Problem::invalid(format!(
                    "A record has more than {HEADERS_MAX} headers."
                )));
            }

            // Writing to a string cannot fail.
            let _ = match self.format {
                Format::JsonLines => {
                    writeln!(lines, "{}", json_line(&records.partition().topic, &seen))
                }
                Format::Csv => write!(lines, "{}\r\n", self.csv_line(&seen)),
            };
            self.written += 1;
            if lines.len() > EXPORT_BATCH_BYTES_MAX {
                return Err(Problem::invalid(
                    "A batch is too large once decoded. Use klamm consume.",
                ));
            }
        }
        Ok(())
    }

    /// A page warns of records that are not decoded. A file cannot, and would lack a match or have empty cells.
    fn unread_field(&self, seen: &MaskedRecord<'_>, is_match: bool) -> Option<String> {
        let columns = if is_match && self.format == Format::Csv {
            &self.query.columns[..]
        } else {
            &[]
        };
        let mut paths = self
            .query
            .filter
            .iter()
            .flat_map(Filter::paths)
            .chain(columns);
        let path = paths.find(|path| seen.cannot_read(path))?;
        Some(format!(
            "the record cannot be decoded, so its field {path} is unknown"
        ))
    }

    fn csv_line(&self, seen: &MaskedRecord<'_>) -> String {
        let time = Some(seen.timestamp_ms)
            .filter(|ms| *ms >= 0)
            .map(date_time)
            .unwrap_or_default();
        let mut cells = vec![
            time,
            seen.partition.to_string(),
            seen.offset.to_string(),
            csv_part(&seen.key),
        ];
        if self.query.columns.is_empty() {
            let headers = if seen.headers.is_empty() {
                String::new()
            } else {
                csv::text(&headers(seen))
            };
            cells.extend([csv_part(&seen.value), headers]);
        }

        let fields = seen.fields();
        let cell = |path| {
            selected(&fields, path)
                .map(|json| csv::cell(&json))
                .unwrap_or_default()
        };
        cells.extend(self.query.columns.iter().map(cell));
        cells.join(",")
    }
}

/// Returns a line that `klamm produce --json` reads.
fn json_line(topic: &str, seen: &MaskedRecord<'_>) -> String {
    let MaskedRecord {
        partition,
        offset,
        timestamp_ms,
        ..
    } = seen;
    let place = format!(r#""partition":{partition},"offset":{offset},"timestamp":{timestamp_ms}"#);
    let key = member("key", &seen.key);
    let value = member("value", &seen.value);
    format!(
        r#"{{"topic":{},{place},"headers":{},{key},{value}}}"#,
        json!(topic),
        headers(seen)
    )
}

fn headers(seen: &MaskedRecord<'_>) -> String {
    let header = |(name, value): &(&[u8], Content<'_>)| {
        format!(
            r#"{{"name":{},{}}}"#,
            json!(String::from_utf8_lossy(name)),
            member("value", value)
        )
    };
    format!(
        "[{}]",
        Vec::from_iter(seen.headers.iter().map(header)).join(",")
    )
}

/// An envelope stays whole, since the line could not be produced again without its schema.
fn member(name: &str, content: &Content<'_>) -> String {
    match content {
        Content::Enveloped(envelope) => Content::Text(envelope.stored()).json_member(name),
        other => other.json_member(name),
    }
}

fn csv_part(content: &Content<'_>) -> String {
    match content {
        Content::Null => String::new(),
        Content::Bytes(bytes, _) => csv::text(&format!("base64:{}", BASE64_STANDARD.encode(bytes))),
        Content::Decoded(text) => {
            Json::parse(text).map_or_else(|| csv::text(text), |json| csv::cell(&json))
        }
        Content::Enveloped(envelope) => csv::text(envelope.payload()),
        Content::Masked => csv::text(MASKED),
        Content::Text(text) => csv::text(text),
    }
}
