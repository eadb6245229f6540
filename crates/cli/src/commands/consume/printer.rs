//! Writes records to standard output until there have been enough of them.

use std::io::{self, IsTerminal};

use klamm_client::Records;

use crate::commands::consume::format::Format;
use crate::commands::consume::record::{ConsumedRecord, damaged};
use crate::commands::consume::schema::{DecodedRecord, RecordDecoder};
use crate::commands::consume::selection::Selection;
use crate::commands::consume::{change, json};
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;

/// How a record is written.
pub(crate) enum Style {
    Text(Format),
    /// The same, with a change event as its operation and its columns, and a binary integer key as its number.
    Summary(Format),
    /// JSON lines whose keys and values are strings.
    Json,
    /// JSON lines whose keys and values are what they decode to.
    DecodedJson,
    Function(Box<WriteRecord>),
}

/// Appends a record's text, or says why it has none.
type WriteRecord = dyn Fn(&ConsumedRecord<'_>, &mut Vec<u8>) -> Result<(), String>;

/// Prints records to standard output, and counts how many are still wanted.
pub(crate) struct Printer {
    style: Style,
    decoding: Option<RecordDecoder>,
    selection: Option<Selection>,
    output: Output,
    left: Option<u64>,
    /// A batch at a time is formatted here.
    buffer: Vec<u8>,
    printed: u64,
    progress: ProgressLine,
    /// Says what the command waits for while no record comes.
    awaited: Option<&'static str>,
    /// Whether the output has stopped within a line, which a line of progress would erase.
    is_line_open: bool,
}

impl Printer {
    pub(crate) fn new(
        style: Style,
        decoding: Option<RecordDecoder>,
        output: Output,
        max_count: Option<u64>,
    ) -> Self {
        let is_terminal = io::stdout().is_terminal();
        let progress = ProgressLine::new(!is_terminal);
        let style = match style {
            Style::Text(format) if is_terminal => Style::Text(format.printable()),
            Style::Summary(format) => Style::Summary(format.printable()),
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
            awaited: None,
            is_line_open: false,
        }
    }

    /// Adds a filter, which needs a decoding. It may print nothing for a long time, so its progress
    /// is shown even beside the records.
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

    /// Sets the line that a terminal gets while no record comes.
    pub(super) fn awaiting(self, awaited: &'static str) -> Self {
        Self {
            awaited: Some(awaited),
            ..self
        }
    }

    pub(crate) fn wants_more(&self) -> bool {
        self.left != Some(0) && !self.selection.as_ref().is_some_and(Selection::is_spent)
    }

    /// Returns how many records `--max-count` still allows.
    pub(super) fn left(&self) -> Option<u64> {
        self.left
    }

    /// Writes the records before offset `end`, as far as they are wanted. Returns the offset at
    /// which to continue.
    pub(crate) async fn print(
        &mut self,
        records: &Records,
        end: Option<i64>,
    ) -> Result<i64, Failure> {
        // The records before one that cannot be read are still printed.
        let printed_to = self.format_all(records, end).await;
        self.write_buffer()?;
        printed_to
    }

    pub(super) async fn print_one(&mut self, record: &ConsumedRecord<'_>) -> Result<(), Failure> {
        self.decode_and_format(record).await?;
        self.write_buffer()
    }

    /// Takes notice that no record has come for a while. Returns what the command waits for, if the
    /// terminal has room to say so.
    pub(super) fn pause(&mut self) -> Option<&'static str> {
        if let Some(selection) = &mut self.selection
            && self.printed == 0
        {
            self.progress.clear();
            selection.name_unknown_fields();
        }
        if self.is_line_open {
            None
        } else {
            self.awaited
        }
    }

    /// Flushes the output. Call it before waiting for more records, so that those already read are
    /// not held back.
    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        self.output.flush()
    }

    /// Flushes the output, and says what was left out of it.
    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        self.flush()?;
        self.progress.clear();
        if let Some(selection) = &mut self.selection {
            selection.name_unknown_fields();
        }
        if let Some(decoding) = &self.decoding {
            decoding.finish();
        }
        Ok(())
    }

    fn write_buffer(&mut self) -> Result<(), Failure> {
        if let Some(last) = self.buffer.last() {
            let shares_terminal = self.selection.is_some() && io::stdout().is_terminal();
            if shares_terminal {
                self.progress.clear();
            }
            self.is_line_open = *last != b'\n';
            self.output.bytes(&self.buffer)?;
            self.buffer.clear();
            if shares_terminal {
                self.output.flush()?;
            }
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
        Ok(())
    }

    async fn format_all(&mut self, records: &Records, end: Option<i64>) -> Result<i64, Failure> {
        for record in records {
            let record = record.map_err(|error| damaged(records, &error))?;
            if !self.wants_more() || end.is_some_and(|end| record.offset >= end) {
                return Ok(record.offset);
            }

            let record = ConsumedRecord::new(records, &record);
            if self.decoding.is_some() {
                self.decode_and_format(&record).await?;
            } else {
                self.format(&record, None)?;
            }
        }
        Ok(records.next_offset())
    }

    async fn decode_and_format(&mut self, record: &ConsumedRecord<'_>) -> Result<(), Failure> {
        let Some(decoding) = &mut self.decoding else {
            return self.format(record, None);
        };
        let Some(decoded) = decoding.decode(record).await? else {
            return Ok(());
        };
        if let Some(selection) = &mut self.selection
            && !selection.admits(record, &decoded)?
        {
            return Ok(());
        }

        let shown = decoding.shown(record, &decoded);
        self.format(&shown, Some(&decoded))
    }

    fn format(
        &mut self,
        record: &ConsumedRecord<'_>,
        decoded: Option<&DecodedRecord<'_>>,
    ) -> Result<(), Failure> {
        self.printed += 1;
        self.left = self.left.map(|left| left - 1);

        let out = &mut self.buffer;
        match (&self.style, decoded) {
            (Style::Text(format), _) | (Style::Summary(format), None) => format.write(record, out),
            (Style::Summary(format), Some(decoded)) => {
                let change = change::line(&decoded.value);
                let value = change.as_deref().map(str::as_bytes).or(record.value);
                let number = decoded.key.integer().map(|number| number.to_string());
                let key = number.as_deref().map(str::as_bytes).or(record.key);
                format.write(
                    &ConsumedRecord {
                        key,
                        value,
                        ..record.clone()
                    },
                    out,
                );
            }
            (Style::DecodedJson, Some(decoded)) => json::write_decoded(record, decoded, out),
            (Style::Json | Style::DecodedJson, _) => json::write(record, out),
            (Style::Function(write), _) => write(record, out).context(|| record.place())?,
        }
        Ok(())
    }
}
