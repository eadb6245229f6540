//! The source of records: a thread that reads files or standard input, and may block.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::thread;

use tokio::sync::mpsc;

use crate::commands::produce::chunk::{Chunk, Origin};
use crate::commands::produce::input::{Delimiter, Pieces};
use crate::commands::produce::json;
use crate::commands::produce::record::{Defaults, NewRecord};
use crate::commands::produce::schema::Encoding;
use crate::commands::produce::text::TextFormat;
use crate::terminal::failure::{Context, Failure};

/// How input becomes records.
#[derive(Clone, Debug)]
pub(crate) enum Format {
    /// A record for every piece between delimiters.
    Text {
        delimiter: Delimiter,
        format: TextFormat,
    },
    /// A JSON object for every piece between delimiters.
    Json { delimiter: Delimiter },
    /// A record for every file.
    WholeFiles,
}

/// The input's records in their order. A failure ends them.
pub(crate) type Chunks = mpsc::Receiver<Result<Chunk, Failure>>;

/// Chunks that wait for the producer, at most; then reading waits.
const CHUNKS_WAITING: usize = 4;

/// Begins to read the files, or standard input where there are none.
pub(crate) fn start(
    files: Vec<PathBuf>,
    format: Format,
    defaults: Defaults,
    encoding: Encoding,
) -> Result<Chunks, Failure> {
    let (sender, receiver) = mpsc::channel(CHUNKS_WAITING);
    let read = move || {
        let source = Source {
            sender,
            format,
            defaults,
            encoding,
        };
        if let Err(failure) = source.read_all(&files) {
            // If the receiver is gone, the failure cannot be reported.
            let _ = source.sender.blocking_send(Err(failure));
        }
    };

    thread::Builder::new()
        .name("input".to_owned())
        .spawn(read)
        .context(|| "cannot start reading the input".to_owned())?;
    Ok(receiver)
}

struct Source {
    sender: mpsc::Sender<Result<Chunk, Failure>>,
    format: Format,
    defaults: Defaults,
    encoding: Encoding,
}

impl Source {
    fn read_all(&self, files: &[PathBuf]) -> Result<(), Failure> {
        if files.is_empty() {
            return self.read(io::stdin(), "standard input");
        }
        for path in files {
            self.read_file(path)?;
        }
        Ok(())
    }

    fn read_file(&self, path: &Path) -> Result<(), Failure> {
        let name = path.display().to_string();
        let mut file = File::open(path).context(|| format!("cannot read {name}"))?;
        if !matches!(self.format, Format::WholeFiles) {
            return self.read(file, &name);
        }

        let mut value = Vec::new();
        file.read_to_end(&mut value)
            .context(|| format!("cannot read {name}"))?;
        let record = self.complete(of_value(value)).context(|| name.clone())?;

        let mut chunk = Chunk::new(Origin { name, unit: None });
        chunk.push(1, record);
        self.send(chunk);
        Ok(())
    }

    fn read(&self, stream: impl Read, name: &str) -> Result<(), Failure> {
        let delimiter = self.delimiter();
        let unit = if delimiter == Delimiter::LineEnd {
            "line"
        } else {
            "record"
        };
        let origin = Origin {
            name: name.to_owned(),
            unit: Some(unit),
        };

        let mut pieces = Pieces::new(stream, delimiter);
        let mut chunk = Chunk::new(origin.clone());
        let mut number = 0;
        let mut piece = Vec::new();
        while pieces
            .read_piece(&mut piece)
            .context(|| format!("cannot read {name}"))?
        {
            number += 1;
            // An input with the line ends of old Mac programs would otherwise become one record.
            if pieces.has_returns_only(&piece) {
                return Err(Failure::new(format!(
                    "{name}: its lines end in \\r alone; read them with -D '\\r'"
                )));
            }

            match self
                .parse(&piece)
                .and_then(|record| record.map(|record| self.complete(record)).transpose())
            {
                Ok(Some(record)) => chunk.push(number, record),
                Ok(None) => {}
                Err(problem) => {
                    // The records before the wrong one are still written.
                    self.send(chunk);
                    return Err(Failure::new(format!("{}: {problem}", origin.at(number))));
                }
            }

            // The next read may block once the buffer is empty, and the records must not wait for it.
            if !pieces.has_more_at_hand() || chunk.is_full() {
                let is_wanted = self.send(chunk.take());
                if !is_wanted {
                    return Ok(());
                }
            }
        }
        self.send(chunk);
        Ok(())
    }

    fn complete(&self, record: NewRecord) -> Result<NewRecord, String> {
        self.encoding.encode(self.defaults.complete(record))
    }

    fn delimiter(&self) -> Delimiter {
        match &self.format {
            Format::Text { delimiter, .. } | Format::Json { delimiter } => delimiter.clone(),
            Format::WholeFiles => Delimiter::LineEnd,
        }
    }

    /// Parses a piece. `None` for a blank line that cannot be a record, as at the end of many
    /// files.
    fn parse(&self, piece: &[u8]) -> Result<Option<NewRecord>, String> {
        let is_blank = piece.trim_ascii().is_empty();
        match &self.format {
            Format::Json { .. } if is_blank => Ok(None),
            Format::Text { format, .. } if is_blank && format.needs_separators(piece) => Ok(None),
            Format::Text { format, .. } => {
                let record = format.parse(piece).map_err(|error| error.to_string())?;
                let lacks_json = is_blank && self.encoding.has_values() && record.value.is_some();
                Ok((!lacks_json).then_some(record))
            }
            Format::Json { .. } => json::parse(piece)
                .map(Some)
                .map_err(|error| error.to_string()),
            Format::WholeFiles => Ok(Some(of_value(piece.to_vec()))),
        }
    }

    /// Sends a chunk. Returns whether the receiver still wants records.
    fn send(&self, chunk: Chunk) -> bool {
        chunk.is_empty() || self.sender.blocking_send(Ok(chunk)).is_ok()
    }
}

fn of_value(value: Vec<u8>) -> NewRecord {
    NewRecord {
        value: Some(value),
        ..NewRecord::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All records of these files, and the failure that ended them.
    fn read(files: &[(&str, &str)], format: Format) -> (Vec<NewRecord>, Option<String>) {
        let folder = tempfile::tempdir().unwrap();
        let paths = files.iter().map(|(name, content)| {
            let path = folder.path().join(name);
            std::fs::write(&path, content).unwrap();
            path
        });
        let mut chunks = start(
            paths.collect(),
            format,
            Defaults::default(),
            Encoding::default(),
        )
        .unwrap();
        let mut records = Vec::new();
        while let Some(chunk) = chunks.blocking_recv() {
            match chunk {
                Ok(chunk) => records.extend(chunk.records().map(|record| NewRecord {
                    key: record.key.map(Vec::from),
                    value: record.value.map(Vec::from),
                    headers: record.headers.to_vec(),
                    partition: record.partition,
                    timestamp_ms: record.timestamp_ms,
                })),
                Err(failure) => return (records, Some(failure.to_string())),
            }
        }
        (records, None)
    }

    fn values(records: &[NewRecord]) -> Vec<&[u8]> {
        records
            .iter()
            .map(|record| record.value.as_deref().unwrap())
            .collect()
    }

    #[test]
    fn files_are_read_one_after_the_other() {
        let format = Format::Text {
            delimiter: Delimiter::LineEnd,
            format: TextFormat::default(),
        };
        let (records, failure) = read(&[("a", "1\n2"), ("b", "3\n")], format);
        assert_eq!(
            (values(&records), failure),
            (vec![&b"1"[..], b"2", b"3"], None)
        );
        let (records, failure) = read(&[("a", "1\n2"), ("b", "3\n")], Format::WholeFiles);
        assert_eq!(
            (values(&records), failure),
            (vec![&b"1\n2"[..], b"3\n"], None)
        );
    }

    #[test]
    fn what_comes_before_a_wrong_record_is_kept() {
        let format = Format::Json {
            delimiter: Delimiter::LineEnd,
        };
        let (records, failure) = read(&[("a", "{\"value\":\"1\"}\nx\n{}\n")], format);
        assert_eq!(values(&records), [b"1"]);
        let failure = failure.unwrap();
        assert!(
            failure.contains("a, line 2: the line is not valid JSON"),
            "{failure}"
        );
    }

    #[test]
    fn a_file_of_an_old_mac_is_not_one_record() {
        let format = Format::Text {
            delimiter: Delimiter::LineEnd,
            format: TextFormat::default(),
        };
        let (records, failure) = read(&[("a", "1\r2\r")], format.clone());
        assert!(records.is_empty() && failure.is_some_and(|failure| failure.contains("-D '\\r'")));
        assert_eq!(values(&read(&[("a", "1\r")], format).0), [b"1\r"]);
    }

    #[test]
    fn blank_lines_that_cannot_be_records_are_passed_over() {
        let text = |key_separator: Option<&[u8]>| Format::Text {
            delimiter: Delimiter::LineEnd,
            format: TextFormat {
                key_separator: key_separator.map(Into::into),
                ..TextFormat::default()
            },
        };
        let table = [
            (
                Format::Json {
                    delimiter: Delimiter::LineEnd,
                },
                "\n{\"value\":\"1\"}\r\n \n\r\n",
                vec!["1"],
            ),
            (text(Some(b":")), "k:1\n\n", vec!["1"]),
            (text(Some(b"\t")), "\t\n\n", vec![""]),
            (text(None), "1\n\n", vec!["1", ""]),
        ];
        for (format, content, expected) in table {
            let (records, failure) = read(&[("a", content)], format);
            assert_eq!(
                (values(&records), failure),
                (expected.iter().map(|v| v.as_bytes()).collect(), None)
            );
        }
    }
}
