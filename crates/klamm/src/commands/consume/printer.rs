//! Writes records to standard output until there have been enough of them.

use std::io::{self, IsTerminal};

use klamm_client::{Record, Records, TopicPartition};
use klamm_records::TimestampType;

use crate::commands::consume::format::Format;
use crate::commands::consume::json;
use crate::commands::consume::record::{Consumed, TimestampSource};
use crate::commands::consume::schema::Decoding;
use crate::commands::consume::selection::Selection;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;

/// How a record is written.
pub(crate) enum Style {
    Text(Format),
    Json,
    Function(Box<WriteRecord>),
}

/// Appends a record's text, or says why it has none.
type WriteRecord = dyn Fn(&Consumed<'_>, &mut Vec<u8>) -> Result<(), String>;

/// Prints records to standard output, and counts how many are still wanted.
pub(crate) struct Printer {
    style: Style,
    decoding: Option<Decoding>,
    selection: Option<Selection>,
    output: Output,
    left: Option<u64>,
    /// A batch at a time is formatted here.
    buffer: Vec<u8>,
    printed: u64,
    progress: ProgressLine,
}

impl Printer {
    pub(crate) fn new(
        style: Style,
        decoding: Option<Decoding>,
        output: Output,
        max_count: Option<u64>,
    ) -> Self {
        let is_terminal = io::stdout().is_terminal();
        let progress = ProgressLine::new(!is_terminal);
        let style = match style {
            Style::Text(format) if is_terminal => Style::Text(format.printable()),
            style => style,
        };

        Self {
            style,
            decoding,
            selection: None,
            output,
            left: max_count,
            buffer: Vec::new(),
            printed: 0,
            progress,
        }
    }

    /// Adds a filter. It may print nothing for a long time, so its progress is shown even beside
    /// the records.
    pub(super) fn selecting(self, selection: Option<Selection>) -> Self {
        let progress = if selection.is_some() {
            ProgressLine::new(true)
        } else {
            self.progress
        };
        Self {
            selection,
            progress,
            ..self
        }
    }

    pub(crate) fn wants_more(&self) -> bool {
        self.left != Some(0) && !self.selection.as_ref().is_some_and(Selection::is_spent)
    }

    /// Writes the records before offset `end`, as far as they are wanted. Returns the offset at
    /// which to continue.
    pub(crate) async fn print(
        &mut self,
        records: &Records,
        end: Option<i64>,
    ) -> Result<i64, Failure> {
        self.buffer.clear();
        // The records before one that cannot be read are still printed.
        let printed_to = self.format_all(records, end).await;
        self.output.bytes(&self.buffer)?;

        if self.selection.is_some() && !self.buffer.is_empty() && io::stdout().is_terminal() {
            self.progress.clear();
            self.output.flush()?;
        }
        self.progress.show(|| match &self.selection {
            Some(selection) => {
                format!(
                    "{} read, {} printed",
                    counted(selection.read(), "record"),
                    self.printed
                )
            }
            None => format!("{} read", counted(self.printed, "record")),
        });
        printed_to
    }

    async fn format_all(&mut self, records: &Records, end: Option<i64>) -> Result<i64, Failure> {
        let source = match records.header().attributes.timestamp_type() {
            TimestampType::CreateTime => TimestampSource::Create,
            TimestampType::LogAppendTime => TimestampSource::LogAppend,
        };

        for record in records {
            let record =
                record.map_err(|error| corrupt(records.partition(), &error.to_string()))?;
            if !self.wants_more() || end.is_some_and(|end| record.offset >= end) {
                return Ok(record.offset);
            }

            let raw = consumed(records.partition(), source, &record);
            let place = || format!("{}, offset {}", records.partition(), record.offset);
            let Some(decoding) = &mut self.decoding else {
                self.format(&raw).context(place)?;
                continue;
            };
            let [key, value] = decoding.decode(&record).await.context(place)?;
            self.format(&Consumed {
                key: key.as_deref().or(raw.key),
                value: value.as_deref().or(raw.value),
                ..raw
            })
            .context(place)?;
        }
        Ok(records.next_offset())
    }

    fn format(&mut self, record: &Consumed<'_>) -> Result<(), String> {
        if let Some(selection) = &mut self.selection
            && !selection.admits(record)?
        {
            return Ok(());
        }

        self.printed += 1;
        self.left = self.left.map(|left| left - 1);
        match &self.style {
            Style::Text(format) => format.write(record, &mut self.buffer),
            Style::Json => json::write(record, &mut self.buffer),
            Style::Function(write) => write(record, &mut self.buffer)?,
        }
        Ok(())
    }

    /// Flushes the output. Call it before waiting for more records, so that those already read are
    /// not held back.
    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        self.output.flush()
    }
}

fn consumed<'a>(
    partition: &'a TopicPartition,
    source: TimestampSource,
    record: &Record<'a>,
) -> Consumed<'a> {
    Consumed {
        topic: &partition.topic,
        partition: partition.partition,
        offset: record.offset,
        timestamp_ms: record.timestamp,
        timestamp_source: source,
        headers: record
            .headers
            .map(|header| (header.key_str(), header.value))
            .collect(),
        key: record.key,
        value: record.value,
    }
}

fn corrupt(partition: &TopicPartition, problem: &str) -> Failure {
    Failure::new(format!("{partition}: a batch cannot be read: {problem}"))
}
