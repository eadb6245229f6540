//! Parses JSON without losing digits. A [`Value`] holds a fraction as a double, so a number that would change
//! is put into the tree as its text.

use std::borrow::Cow;

use serde_json::{Map, Value, json};

use super::{Error, Kind, Node, Tape};
use crate::limits::JSON_DEPTH_MAX;

/// The one member of an object that stands for a long number.
const MARK: &str = "$klamm::digits";

/// The form of a number that a double does not hold.
#[derive(Clone, Copy)]
pub enum LongAs {
    /// The nearest double.
    Rounded,
    /// A string with its digits.
    Text,
    /// An object that [`of`] recognizes, so that it cannot pass for a string.
    Marked,
}

/// Parses a text. Unlike `serde_json` without `float_roundtrip`, it always finds the nearest double.
///
/// # Errors
/// The bytes are not JSON, are nested too deeply, or have a number beyond the range of a double.
pub fn parse(bytes: &[u8], form: LongAs) -> Result<Value, Error> {
    let mut tape = Tape::default();
    let root = tape.parse(bytes, JSON_DEPTH_MAX)?;
    value(root, form).map_err(|offset| Error::new("the number is out of range", bytes, offset))
}

/// Returns the text of a number, also of a marked one.
pub fn of(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::Number(number) => Some(number.to_string().into()),
        Value::Object(members) if members.len() == 1 => members.get(MARK)?.as_str().map(Cow::from),
        _ => None,
    }
}

/// Returns a float as JSON, with its shortest text.
pub fn float(number: f32) -> Value {
    double(widened(number))
}

/// Returns a float as the double with the same shortest text, so that 0.1 does not become 0.10000000149.
pub(crate) fn widened(number: f32) -> f64 {
    // For a few floats that double lies nearer to their neighbour.
    let same_text = number.to_string().parse::<f64>().ok();
    same_text
        .filter(|wide| *wide as f32 == number)
        .unwrap_or(number.into())
}

/// Returns a double as JSON. JSON has no numbers that are not finite, so those become words.
pub fn double(number: f64) -> Value {
    if number.is_finite() {
        number.into()
    } else {
        number.to_string().replace("inf", "Infinity").into()
    }
}

/// Converts a node. Fails with the byte offset of a number that is out of range.
fn value(node: Node<'_>, form: LongAs) -> Result<Value, usize> {
    let mut children = node.children();
    Ok(match node.kind() {
        Kind::Null => Value::Null,
        Kind::True => true.into(),
        Kind::False => false.into(),
        Kind::String => node.text().into(),
        Kind::Number => {
            number(node.text(), form).ok_or_else(|| node.span().unwrap_or_default().start)?
        }
        Kind::Array => Value::Array(
            children
                .map(|item| value(item, form))
                .collect::<Result<_, _>>()?,
        ),
        Kind::Object => {
            let mut members = Map::new();
            while let Some((name, member)) = children.next_member() {
                members.insert(name.text().to_owned(), value(member, form)?);
            }
            Value::Object(members)
        }
    })
}

fn number(digits: &str, form: LongAs) -> Option<Value> {
    if digits == "-0" {
        return Some((-0.0_f64).into());
    }
    if let Ok(integer) = digits
        .parse::<i64>()
        .map(Value::from)
        .or_else(|_| digits.parse::<u64>().map(Value::from))
    {
        return Some(integer);
    }

    let nearest = Value::from(
        digits
            .parse::<f64>()
            .ok()
            .filter(|nearest| nearest.is_finite())?,
    );
    // An integer that arrives here is beyond 64 bits, and a double would print it with an exponent.
    let is_held = || {
        digits.contains(['.', 'e', 'E']) && significant(digits) == significant(&nearest.to_string())
    };
    Some(match form {
        LongAs::Text if !is_held() => digits.into(),
        LongAs::Marked if !is_held() => json!({MARK: digits}),
        _ => nearest,
    })
}

fn significant(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa
        .replace(['-', '.'], "")
        .trim_matches('0')
        .to_owned()
}
