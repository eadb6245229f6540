//! Values as the text of headers, and the guess at a type when such text is read.
//!
//! The guesses are Kafka's, the lossy ones too: `04:05:06Z` is the number 4, because only its first token
//! counts.

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};

use super::{
    DAY_MS, DEPTH_MAX, DateFormat, Decimal, Map, Schema, SchemaAndValue, Type, Value, numbers,
};

/// Formats of times, dates and timestamps.
static FORMATS: LazyLock<[DateFormat; 3]> = LazyLock::new(|| {
    [
        "HH:mm:ss.SSS'Z'",
        "yyyy-MM-dd",
        "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'",
    ]
    .map(|pattern| DateFormat::new(pattern).expect("the patterns are valid"))
});

/// Numeric types from narrow to wide.
const WIDTHS: [Type; 6] = [
    Type::Int8,
    Type::Int16,
    Type::Int32,
    Type::Int64,
    Type::Float32,
    Type::Float64,
];

/// Returns the text of a value. Strings are quoted only inside of arrays and maps.
pub(crate) fn print(value: &Value) -> String {
    let pair =
        |(key, value): (&Value, &Value)| format!("{}:{}", print_nested(key), print_nested(value));
    match value {
        Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes),
        Value::Array(items) => format!(
            "[{}]",
            items.iter().map(print_nested).collect::<Vec<_>>().join(",")
        ),
        Value::Map(map) => format!("{{{}}}", map.iter().map(pair).collect::<Vec<_>>().join(",")),
        Value::Struct(value) => {
            let fields = value.schema().fields().iter().enumerate();
            let pairs = fields
                .map(|(index, field)| pair((&field.name.as_str().into(), value.value_at(index))));
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(","))
        }
        Value::Date(ms) | Value::Time(ms) | Value::Timestamp(ms) => {
            let [time, date, timestamp] = &*FORMATS;
            match *ms {
                ..DAY_MS => time.format(*ms),
                ms if ms % DAY_MS == 0 => date.format(ms),
                ms => timestamp.format(ms),
            }
        }
        _ => value.to_string(),
    }
}

fn print_nested(value: &Value) -> String {
    match value {
        Value::String(_) | Value::Bytes(_) => {
            format!(
                "\"{}\"",
                print(value).replace('\\', "\\\\").replace('"', "\\\"")
            )
        }
        _ => print(value),
    }
}

/// Reads the text as the narrowest type that fits, or else as a string.
pub(crate) fn parse(text: &str) -> SchemaAndValue {
    Tokens(text).value(0).unwrap_or_else(|| text.into())
}

/// The unread text. A token is a punctuation mark without a backslash before it, or the text between two of
/// them.
#[derive(Clone, Copy)]
struct Tokens<'t>(&'t str);

impl<'t> Tokens<'t> {
    fn next(&mut self) -> Option<&'t str> {
        let mut is_escaped = false;
        let mut mark = None;
        for (at, byte) in self.0.bytes().enumerate() {
            if !is_escaped && b":,{}[]\"".contains(&byte) {
                mark = Some(at);
                break;
            }
            is_escaped = byte == b'\\' && !is_escaped;
        }

        let (token, rest) = self.0.split_at(mark.map_or(self.0.len(), |at| at.max(1)));
        self.0 = rest;
        Some(token).filter(|token| !token.is_empty())
    }

    /// Skips a blank token, then consumes the next one if it is `word`.
    fn accept(&mut self, word: &str) -> bool {
        let mut ahead = *self;
        let Some(token) = ahead.next().map(str::trim) else {
            return false;
        };
        if token.is_empty() || token == word {
            *self = ahead;
        }
        token == word || (token.is_empty() && self.accept(word))
    }

    fn value(&mut self, depth: usize) -> Option<SchemaAndValue> {
        if depth > DEPTH_MAX {
            return None;
        }
        if depth > 0 && self.accept("\"") {
            return Some(self.quoted());
        }
        if self.accept("[") {
            return self.array(depth + 1);
        }
        if self.accept("{") {
            return self.map(depth + 1);
        }

        let token = self.next()?.trim();
        let is_whole = depth > 0 || self.0.is_empty();
        match token {
            "null" if is_whole => Some(SchemaAndValue::null()),
            "true" | "false" if is_whole => {
                Some(SchemaAndValue::new(Schema::boolean(), token == "true"))
            }
            _ if token.starts_with(|first: char| first.is_ascii_digit()) => self
                .time_with_colons(token)
                .or_else(|| temporal(token))
                .or_else(|| number(token)),
            _ if token.starts_with(['+', '-']) => number(token),
            _ => None,
        }
    }

    fn time_with_colons(&mut self, head: &str) -> Option<SchemaAndValue> {
        let mut ahead = *self;
        let tail: String = (0..4).map(|_| ahead.next()).collect::<Option<_>>()?;
        let parsed = temporal(&format!("{head}{tail}"))?;
        *self = ahead;
        Some(parsed)
    }

    fn quoted(&mut self) -> SchemaAndValue {
        let text: String =
            std::iter::from_fn(|| if self.accept("\"") { None } else { self.next() }).collect();
        temporal(&text).unwrap_or_else(|| text.into())
    }

    fn array(&mut self, depth: usize) -> Option<SchemaAndValue> {
        let mut items = Vec::new();
        while !self.accept("]") {
            items.push(self.value(depth)?);
            if !self.accept(",") && !self.0.starts_with(']') {
                return None;
            }
        }

        let schema = widest(&items);
        let items = widened(items, schema.as_ref())?;
        Some(SchemaAndValue::new(
            schema.map_or_else(|| Schema::new(Type::Array), Schema::array),
            items,
        ))
    }

    fn map(&mut self, depth: usize) -> Option<SchemaAndValue> {
        let mut keys = Vec::new();
        let mut values = Vec::new();
        while !self.accept("}") {
            let key = self.value(depth)?;
            if key.value.is_null() || !self.accept(":") {
                return None;
            }
            keys.push(key);
            values.push(self.value(depth)?);
            self.accept(",");
        }

        let schema = match (widest(&keys), widest(&values)) {
            (Some(keys), Some(values)) => Schema::map(keys, values),
            (Some(keys), None) => Schema::map_of_keys(keys),
            (None, _) => Schema::new(Type::Map),
        };
        let pairs = widened(keys, schema.key_schema())?
            .into_iter()
            .zip(widened(values, schema.value_schema())?);
        Some(SchemaAndValue::new(schema, Map::merged(pairs)))
    }
}

/// Returns the schema that all items can be converted to.
fn widest(items: &[SchemaAndValue]) -> Option<Schema> {
    let width = |schema: &Schema| WIDTHS.iter().position(|kind| *kind == schema.kind());
    let mut schemas = items.iter().filter_map(|item| item.schema.as_ref());
    let first = schemas.next()?;
    schemas
        .try_fold(first, |old, new| {
            Some(if old.kind() == new.kind() || width(old)? < width(new)? {
                new
            } else {
                old
            })
        })
        .cloned()
}

/// Converts the items to their schema; `None` if one is null, since guessed schemas are required.
fn widened(items: Vec<SchemaAndValue>, schema: Option<&Schema>) -> Option<Vec<Value>> {
    let widen = |item: SchemaAndValue| match schema {
        Some(schema) if item.schema?.kind() != schema.kind() => {
            numbers::convert(&item.value, schema.kind())
        }
        _ => Some(item.value),
    };
    items.into_iter().map(widen).collect()
}

fn temporal(text: &str) -> Option<SchemaAndValue> {
    let text = text.replace("\\:", ":");
    let [time, date, timestamp] = &*FORMATS;
    Some(match text.len() {
        10 => SchemaAndValue::new(Schema::date(), Value::Date(date.parse(&text)?)),
        13 => SchemaAndValue::new(Schema::time(), Value::Time(time.parse(&text)?)),
        24 => SchemaAndValue::new(
            Schema::timestamp(),
            Value::Timestamp(timestamp.parse(&text)?),
        ),
        _ => return None,
    })
}

fn number(text: &str) -> Option<SchemaAndValue> {
    let decimal: Decimal = text.parse().ok()?;
    let whole = match decimal.to_f64().abs() {
        _ if decimal.unscaled().bits() == 0 => Some(0),
        1.0..1e19 => decimal
            .with_scale(0)
            .and_then(|whole| i64::try_from(whole.unscaled()).ok()),
        _ => None,
    };

    let scale = decimal.scale();
    let exact = Value::Decimal(decimal);
    let narrowest = WIDTHS.into_iter().find_map(|kind| {
        let value = numbers::convert(&exact, kind)?;
        let fits = match value.as_i64() {
            Some(integer) => whole == Some(integer),
            None => scale != 0 && value.as_f64()?.is_finite(),
        };
        fits.then(|| SchemaAndValue::new(Schema::new(kind), value))
    });
    Some(narrowest.unwrap_or_else(|| SchemaAndValue::new(Schema::decimal(scale), exact)))
}
