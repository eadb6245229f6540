//! BSON as the JSON that MongoDB's Java driver writes, byte for byte.
//!
//! Debezium's and MongoDB's own connectors put that text into their records. It is also their key, so another blank
//! would move a document to another partition.

use std::fmt::Write;
use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use bson::{RawBsonRef, RawDocument, rawdoc};
use klamm_connect_api::Error;
use klamm_connect_api::config::Pattern;
use klamm_connect_api::data::Value;

use super::extended_json::{check_depth, malformed};

/// The dates that the relaxed mode writes as text: the years 1970 to 9999.
const TEXT_DATES_MS: std::ops::RangeInclusive<i64> = 0..=253_402_300_799_999;

/// Says for each UTF-16 unit whether the driver writes it as it is. It escapes marks, controls and surrogates.
static IS_PLAIN: LazyLock<Vec<bool>> = LazyLock::new(|| {
    let plain = Pattern::new(r"[\p{Lu}\p{Ll}\p{Lt}\p{Lo}\p{N}\p{Zs}\p{P}\p{S}]")
        .expect("the pattern is valid");
    let is_plain = |c: char| plain.matches(c.encode_utf8(&mut [0; 4])).unwrap_or(false);
    (0..=u32::from(u16::MAX))
        .map(|unit| char::from_u32(unit).is_some_and(is_plain))
        .collect()
});

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    /// The driver's first form, with `{"$date": 0}` and `{"$numberLong": "1"}`.
    Strict,
    Relaxed,
    /// Canonical Extended JSON.
    Extended,
    /// The relaxed mode with plain texts for ids, dates, decimals and binaries.
    Simplified,
}

#[derive(Clone, Copy)]
pub(super) struct JavaJson {
    mode: Mode,
    /// Stands between two members or items.
    comma: &'static str,
}

impl JavaJson {
    pub(super) const fn spaced(mode: Mode) -> Self {
        Self { mode, comma: ", " }
    }

    /// Debezium's documents have no blank after a comma.
    pub(super) const fn compact(mode: Mode) -> Self {
        Self { mode, comma: "," }
    }

    pub(super) fn text(self, value: RawBsonRef<'_>) -> Result<String, Error> {
        let mut text = String::new();
        self.value(value, 0, &mut text).map(|()| text)
    }

    fn value(self, value: RawBsonRef<'_>, depth: usize, out: &mut String) -> Result<(), Error> {
        check_depth(depth)?;
        match value {
            RawBsonRef::Document(fields) => self.document(fields, depth, out)?,
            RawBsonRef::Array(items) => {
                out.push('[');
                for (index, item) in items.into_iter().enumerate() {
                    out.push_str(if index > 0 { self.comma } else { "" });
                    self.value(item.map_err(malformed)?, depth + 1, out)?;
                }
                out.push(']');
            }
            RawBsonRef::JavaScriptCodeWithScope(code) => {
                self.document(
                    &rawdoc! { "$code": code.code, "$scope": code.scope.to_owned() },
                    depth,
                    out,
                )?;
            }
            RawBsonRef::String(text) => quote(text, out),
            scalar => out.push_str(&self.scalar(scalar)?),
        }
        Ok(())
    }

    fn document(self, fields: &RawDocument, depth: usize, out: &mut String) -> Result<(), Error> {
        out.push('{');
        for (index, field) in fields.into_iter().enumerate() {
            let (name, value) = field.map_err(malformed)?;
            out.push_str(if index > 0 { self.comma } else { "" });
            quote(name.as_str(), out);
            out.push_str(": ");
            self.value(value, depth + 1, out)?;
        }
        out.push('}');
        Ok(())
    }

    /// Returns the text of a value. The caller handles documents, arrays, strings and code with a scope.
    fn scalar(self, value: RawBsonRef<'_>) -> Result<String, Error> {
        use Mode::{Extended, Relaxed, Simplified, Strict};
        let comma = self.comma;
        let marked = |marker: &str, text: &str| format!("{{\"${marker}\": {}}}", quoted(text));
        Ok(match (value, self.mode) {
            (RawBsonRef::Null, _) => "null".to_owned(),
            (RawBsonRef::Boolean(truth), _) => truth.to_string(),
            (RawBsonRef::Int32(number), Extended) => marked("numberInt", &number.to_string()),
            (RawBsonRef::Int32(number), _) => number.to_string(),
            (RawBsonRef::Int64(number), Strict | Extended) => {
                marked("numberLong", &number.to_string())
            }
            (RawBsonRef::Int64(number), _) => number.to_string(),
            // The strict mode writes even NaN and the infinities bare, although that is no JSON.
            (RawBsonRef::Double(number), mode)
                if mode == Strict || (mode != Extended && number.is_finite()) =>
            {
                double(number)
            }
            (RawBsonRef::Double(number), _) => marked("numberDouble", &double(number)),
            (RawBsonRef::Decimal128(number), Simplified) => quoted(&number.to_string()),
            (RawBsonRef::Decimal128(number), _) => marked("numberDecimal", &number.to_string()),
            (RawBsonRef::ObjectId(id), Simplified) => quoted(&id.to_hex()),
            (RawBsonRef::ObjectId(id), _) => marked("oid", &id.to_hex()),
            (RawBsonRef::DateTime(time), mode) => match (time.timestamp_millis(), mode) {
                (ms, Strict) => format!("{{\"$date\": {ms}}}"),
                (ms, Simplified) => quoted(&date(ms)?),
                (ms, Relaxed) if TEXT_DATES_MS.contains(&ms) => marked("date", &date(ms)?),
                (ms, _) => format!("{{\"$date\": {}}}", marked("numberLong", &ms.to_string())),
            },
            (RawBsonRef::Binary(binary), mode) => {
                let bytes = quoted(&BASE64_STANDARD.encode(binary.bytes));
                let kind = u8::from(binary.subtype);
                match mode {
                    Simplified => bytes,
                    Strict => format!("{{\"$binary\": {bytes}{comma}\"$type\": \"{kind:02X}\"}}"),
                    _ => {
                        format!(
                            "{{\"$binary\": {{\"base64\": {bytes}{comma}\"subType\": \"{kind:02X}\"}}}}"
                        )
                    }
                }
            }
            (RawBsonRef::RegularExpression(regex), mode) => {
                let pattern = quoted(regex.pattern.as_str());
                let options = quoted(regex.options.as_str());
                match mode {
                    Strict => format!("{{\"$regex\": {pattern}{comma}\"$options\": {options}}}"),
                    _ => format!(
                        "{{\"$regularExpression\": {{\"pattern\": {pattern}{comma}\"options\": {options}}}}}"
                    ),
                }
            }
            (RawBsonRef::Timestamp(time), _) => {
                format!(
                    "{{\"$timestamp\": {{\"t\": {}{comma}\"i\": {}}}}}",
                    time.time, time.increment
                )
            }
            (RawBsonRef::JavaScriptCode(code), _) => marked("code", code),
            (RawBsonRef::Symbol(text), Simplified) => quoted(text),
            (RawBsonRef::Symbol(text), _) => marked("symbol", text),
            (RawBsonRef::MinKey, _) => "{\"$minKey\": 1}".to_owned(),
            (RawBsonRef::MaxKey, _) => "{\"$maxKey\": 1}".to_owned(),
            (RawBsonRef::Undefined, _) => "{\"$undefined\": true}".to_owned(),
            _ => {
                return Err(Error::data(
                    "the document has a value of the obsolete type DBPointer",
                ));
            }
        })
    }
}

/// Returns Java's text of a double.
fn double(number: f64) -> String {
    let text = Value::Float64(number).to_string();
    // Java writes at least two digits, and for the smallest numbers the second is not 0.
    if number.is_subnormal() && text.contains(".0E") {
        format!("{number:.1E}")
    } else {
        text
    }
}

/// Returns a date in ISO 8601, without zeros at the end of the fraction.
fn date(ms: i64) -> Result<String, Error> {
    // The library's timestamps end a day before the year 10000, but its civil dates do not.
    let time = jiff::civil::date(1970, 1, 1)
        .at(0, 0, 0, 0)
        .checked_add(jiff::SignedDuration::from_millis(ms));
    let time = time.ok().filter(|time| time.year() >= 0);
    time.map(|time| format!("{time}Z"))
        .ok_or_else(|| Error::data("the document has a date outside the years 0 to 9999"))
}

fn quoted(text: &str) -> String {
    let mut out = String::new();
    quote(text, &mut out);
    out
}

fn quote(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            ' '..='~' => out.push(c),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            _ if IS_PLAIN.get(c as usize) == Some(&true) => out.push(c),
            _ => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    write!(out, "\\u{unit:04x}").expect("a string takes any text");
                }
            }
        }
    }
    out.push('"');
}
