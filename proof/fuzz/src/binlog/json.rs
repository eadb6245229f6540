//! Compares Klamm's text of a JSON document with what `mysql_common` finds in the binary form.
//!
//! A tree of JSON values would lose the order of members and the digits of decimals, so the text is followed piece by piece.

use std::io;

use mysql_common::binlog::jsonb::{JsonDom, JsonNumber, JsonScalar, ObjectKey, Value};
use serde_json::Value as Json;

use super::differences;

#[derive(Debug)]
pub(super) enum Piece {
    Text(String),
    /// Klamm spells these as Java does, so only their values are compared.
    Double(f64),
}

/// Returns the pieces of a document's compact text.
pub(super) fn pieces(document: Value<'_>) -> io::Result<Vec<Piece>> {
    let mut pieces = Vec::new();
    add(document, &mut pieces)?;
    Ok(pieces)
}

pub(super) fn agrees(text: &str, pieces: &[Piece]) -> bool {
    let rest = pieces.iter().try_fold(text, |rest, piece| match piece {
        Piece::Text(text) => rest.strip_prefix(text),
        Piece::Double(number) => {
            let (word, rest) = rest.split_at(rest.find([',', ']', '}']).unwrap_or(rest.len()));
            let is_same = word.parse().map(f64::to_bits) == Ok(number.to_bits());
            is_same.then_some(rest)
        }
    });
    rest == Some("")
}

fn add(value: Value<'_>, pieces: &mut Vec<Piece>) -> io::Result<()> {
    let keyed =
        |(key, member): (ObjectKey<'_>, _)| (format!("{}:", Json::from(key.value())), member);
    let unkeyed = |item| (String::new(), item);

    match &value {
        Value::SmallArray(array) => {
            add_all("[]", array.iter().map(|item| item.map(unkeyed)), pieces)
        }
        Value::LargeArray(array) => {
            add_all("[]", array.iter().map(|item| item.map(unkeyed)), pieces)
        }
        Value::SmallObject(object) => {
            add_all("{}", object.iter().map(|item| item.map(keyed)), pieces)
        }
        Value::LargeObject(object) => {
            add_all("{}", object.iter().map(|item| item.map(keyed)), pieces)
        }
        _ => match value.parse()? {
            JsonDom::Scalar(scalar) if differences::is_comparable_in_json(&scalar) => {
                pieces.push(piece(scalar));
                Ok(())
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        },
    }
}

/// Each item comes with the text that precedes its value.
fn add_all<'a>(
    brackets: &str,
    items: impl Iterator<Item = io::Result<(String, Value<'a>)>>,
    pieces: &mut Vec<Piece>,
) -> io::Result<()> {
    let (open, close) = brackets.split_at(1);
    pieces.push(Piece::Text(open.to_owned()));
    for (index, item) in items.enumerate() {
        let (key, value) = item?;
        let comma = if index == 0 { "" } else { "," };
        pieces.push(Piece::Text(format!("{comma}{key}")));
        add(value, pieces)?;
    }
    pieces.push(Piece::Text(close.to_owned()));
    Ok(())
}

fn piece(scalar: JsonScalar) -> Piece {
    match scalar {
        JsonScalar::Number(JsonNumber::Double(number)) => Piece::Double(number),
        JsonScalar::Number(JsonNumber::Decimal(decimal)) => Piece::Text(decimal.to_string()),
        other => Piece::Text(Json::from(other).to_string()),
    }
}
