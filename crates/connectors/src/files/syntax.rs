//! Cuts a piece of a file into entries: lines, or CSV rows, which may span lines.

use csv::{ByteRecord, ReaderBuilder};
use klamm_connect_api::Error;
use klamm_connect_api::data::{Schema, SchemaAndValue, Struct, Value};

use crate::text_format::{TextFormat, without_line_end};

pub(super) enum Syntax {
    Lines(TextFormat),
    Csv { delimiter: u8, columns: Schema },
}

/// An entry's text with its line end, and its value; `None` for a blank entry.
pub(super) type Entry<'t> = (&'t [u8], Result<Option<SchemaAndValue>, Error>);

impl Syntax {
    /// Reads the header of a CSV file and returns its size too; `None` if it is not complete yet.
    pub(super) fn csv(text: &[u8], delimiter: Option<u8>) -> Result<Option<(Self, usize)>, Error> {
        let (delimiter, mut size) = match text {
            // Excel's hint.
            [b's', b'e', b'p', b'=', named, b'\r' | b'\n', ..] => (*named, 5),
            _ => (delimiter.unwrap_or_else(|| guess_delimiter(text)), 0),
        };

        for (raw, names) in rows(&text[size..], delimiter, false) {
            size += raw.len();
            if !is_blank(&names) {
                return Ok(Some((
                    Self::Csv {
                        delimiter,
                        columns: columns(&names)?,
                    },
                    size,
                )));
            }
        }
        Ok(None)
    }

    /// Returns the complete entries. If the text `is_final`, its end also ends an entry.
    pub(super) fn entries<'t>(&self, text: &'t [u8], is_final: bool) -> Vec<Entry<'t>> {
        match self {
            Self::Lines(format) => {
                let lines = text
                    .split_inclusive(|byte| *byte == b'\n')
                    .filter(|line| is_final || line.ends_with(b"\n"));
                // A blank line is a record in plain text, but is no JSON document.
                let is_blank =
                    |line: &[u8]| *format == TextFormat::Json && line.trim_ascii().is_empty();
                lines
                    .map(|line| {
                        (
                            line,
                            (!is_blank(line))
                                .then(|| format.parse(without_line_end(line)))
                                .transpose(),
                        )
                    })
                    .collect()
            }
            Self::Csv { delimiter, columns } => {
                let mut entries: Vec<_> = rows(text, *delimiter, is_final)
                    .map(|(raw, row)| {
                        (
                            raw,
                            check_quotes(raw, *delimiter).and_then(|()| row_value(columns, &row)),
                        )
                    })
                    .collect();

                // In a final text `rows` ends the last row itself, so only an open quote can leave something over.
                let rest = &text[entries.iter().map(|(raw, _)| raw.len()).sum::<usize>()..];
                if is_final && !rest.trim_ascii().is_empty() {
                    entries.push((rest, Err(Error::data("a quote is never closed"))));
                }
                entries
            }
        }
    }
}

/// Returns the complete rows, each with its text. The parser ends a row at the end of its input. So
/// a letter is appended, and the row that holds it is left out.
fn rows(text: &[u8], delimiter: u8, is_final: bool) -> impl Iterator<Item = (&[u8], ByteRecord)> {
    let tail: &[u8] = if is_final { b"\nx" } else { b"x" };
    let mut reader = ReaderBuilder::new()
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true)
        .from_reader(std::io::Read::chain(text, tail));
    std::iter::from_fn(move || {
        let start = reader.position().byte() as usize;
        let mut row = ByteRecord::new();
        let is_read = reader.read_byte_record(&mut row).ok()?;
        let end = reader.position().byte() as usize;
        (is_read && end < text.len() + tail.len()).then(|| (&text[start..end.min(text.len())], row))
    })
}

/// Fails if text follows a closing quote. The parser would take it as more of the field. But that
/// quote may come several rows after a stray opening one, and these rows would then become one.
fn check_quotes(mut rest: &[u8], delimiter: u8) -> Result<(), Error> {
    let ends_field = |byte: &u8| [delimiter, b'\r', b'\n'].contains(byte);
    while !rest.is_empty() {
        let is_quoted = rest[0] == b'"';
        // A doubled quote closes the field and opens it again.
        while let [b'"', inner @ ..] = rest {
            rest = inner
                .iter()
                .position(|byte| *byte == b'"')
                .map_or(&[], |end| &inner[end + 1..]);
        }

        let end = rest.iter().position(ends_field).unwrap_or(rest.len());
        if is_quoted && !rest[..end].trim_ascii().is_empty() {
            return Err(Error::data(
                "text follows a closing quote; a quote within a quoted field has to be doubled",
            ));
        }
        rest = rest.get(end + 1..).unwrap_or_default();
    }
    Ok(())
}

/// Chooses the delimiter that gives the first row the most columns; the comma wins a tie. The second row
/// counts next, so that a title above the header is an error and does not make the whole file one column.
fn guess_delimiter(text: &[u8]) -> u8 {
    let width = |delimiter: &u8| {
        rows(text, *delimiter, false)
            .filter(|(_, row)| !is_blank(row))
            .map(|(_, row)| row.len())
            .take(2)
            .collect::<Vec<_>>()
    };
    b"|\t;,".iter().copied().max_by_key(width).unwrap_or(b',')
}

fn is_blank(row: &ByteRecord) -> bool {
    row.as_slice().trim_ascii().is_empty()
}

fn columns(names: &ByteRecord) -> Result<Schema, Error> {
    if names.as_slice().contains(&0) {
        return Err(Error::data(
            "the header has NUL bytes, as in UTF-16 without a byte-order mark; save the file as UTF-8",
        ));
    }

    let mut names = names
        .iter()
        .map(|name| utf_8(name).map(str::trim))
        .collect::<Result<Vec<_>, _>>()?;
    while names.pop_if(|name| name.is_empty()).is_some() {}

    let mut schema = Schema::structure();
    for (name, number) in names.into_iter().zip(1..) {
        let name = if name.is_empty() {
            format!("column{number}")
        } else {
            name.to_owned()
        };
        schema = schema
            .try_field(&name, Schema::string().optional())
            .map_err(|_| Error::data(format!("the header has the column {name} twice")))?;
    }
    Ok(schema)
}

fn row_value(columns: &Schema, row: &ByteRecord) -> Result<Option<SchemaAndValue>, Error> {
    let width = columns.fields().len();
    if is_blank(row) {
        return Ok(None);
    }
    if row.len() < width || row.iter().skip(width).any(|extra| !extra.is_empty()) {
        return Err(Error::data(format!(
            "the row has {} fields and the header has {width}; check csv.delimiter and skip.lines",
            row.len()
        )));
    }

    let values = row.iter().take(width).map(|field| {
        if field.is_empty() {
            Ok(Value::Null)
        } else {
            utf_8(field).map(Value::from)
        }
    });
    Ok(Some(
        Struct::from_values(columns, values.collect::<Result<_, _>>()?).into(),
    ))
}

fn utf_8(bytes: &[u8]) -> Result<&str, Error> {
    str::from_utf8(bytes).map_err(|_| {
        Error::data("the text is not UTF-8; save the file as UTF-8 or set file.encoding")
    })
}
