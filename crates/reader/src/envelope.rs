//! Connect's envelope, `{"schema": …, "payload": …}`, as `JsonConverter` writes it by default.
//!
//! The payload is shown as Avro's values are: decimals as their digits, and times in ISO 8601. A
//! field that does not fit its schema stays as it is stored.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use jiff::{SignedDuration, civil};
use klamm_connect_api::data::{DATE, DECIMAL, Decimal, TIME, TIMESTAMP};
use klamm_filter::Json;
use klamm_formats::json::Raw;

use crate::json::member;
use crate::limits::{DECIMAL_DIGITS_MAX, ENVELOPE_SCHEMA_BYTES_MAX};

const SCALAR_TYPES: [&str; 10] = [
    "int8", "int16", "int32", "int64", "float", "double", "float32", "float64", "boolean", "string",
];
const VARIABLE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";
const DAY_NS: i128 = 86_400_000_000_000;

/// A key or value in Connect's envelope.
#[derive(Debug)]
pub struct Envelope<'r> {
    stored: &'r str,
    payload: String,
    schema: Arc<Schema>,
}

/// Opens envelopes. A topic's records repeat a few schemas, so each is parsed once.
#[derive(Default)]
pub(crate) struct Envelopes {
    schemas: HashMap<String, Arc<Schema>>,
    schema_bytes: usize,
}

#[derive(Debug)]
struct Schema {
    shape: Shape,
    holders_of_bytes: BTreeSet<String>,
}

/// As much of a schema as changes how its values are shown.
#[derive(Debug)]
enum Shape {
    Plain,
    Decimal {
        scale: i32,
    },
    /// A struct of a scale and the unscaled bytes.
    VariableDecimal,
    Time(Time),
    Struct(HashMap<String, Shape>),
    Array(Box<Shape>),
    /// A map, with the shape of its values.
    Map(Box<Shape>),
}

/// A number that counts from 1970, or from midnight. Most hold their digits after the second's point.
#[derive(Clone, Copy, Debug)]
enum Time {
    Date,
    OfDay(usize),
    Instant(usize),
    Local(usize),
}

impl<'r> Envelope<'r> {
    /// Returns the whole envelope, as the record has it.
    pub fn stored(&self) -> &'r str {
        self.stored
    }

    /// Returns the payload as JSON on one line.
    pub fn payload(&self) -> &str {
        &self.payload
    }

    /// Returns the names of the fields that hold bytes in Base64. The empty name is the whole payload.
    pub fn holders_of_bytes(&self) -> impl Iterator<Item = &str> {
        self.schema.holders_of_bytes.iter().map(String::as_str)
    }
}

impl Envelopes {
    /// `None` unless the text has exactly the two members, and a schema of Connect's.
    pub(crate) fn open<'r>(&mut self, stored: &'r str) -> Option<Envelope<'r>> {
        // Most JSON is no envelope, and need not be parsed.
        let first = stored.trim_start().strip_prefix('{')?.trim_start();
        if !first.starts_with("\"schema\"") && !first.starts_with("\"payload\"") {
            return None;
        }

        let level = Raw::whole(stored.as_bytes()).ok()?.open().ok()?;
        if level.members().len() != 2 {
            return None;
        }
        let schema = self.schema(level.member("schema")?.as_str())?;
        let mut payload = Json::parse(level.member("payload")?.as_str())?;

        schema.shape.show(&mut payload);
        Some(Envelope {
            stored,
            payload: payload.to_string(),
            schema,
        })
    }

    fn schema(&mut self, text: &str) -> Option<Arc<Schema>> {
        if let Some(known) = self.schemas.get(text) {
            return Some(known.clone());
        }

        let mut holders_of_bytes = BTreeSet::new();
        let shape = match Json::parse(text)? {
            // The converter writes this for a value without a schema.
            Json::Null => Shape::Plain,
            json => Shape::of(&json, "", &mut holders_of_bytes)?,
        };
        let schema = Arc::new(Schema {
            shape,
            holders_of_bytes,
        });

        if self.schema_bytes > ENVELOPE_SCHEMA_BYTES_MAX {
            *self = Self::default();
        }
        self.schema_bytes += text.len();
        self.schemas.insert(text.to_owned(), schema.clone());
        Some(schema)
    }
}

impl Shape {
    /// `holder` names the field that has this schema. `None` if the JSON is not a schema of Connect's.
    /// `bytes` collects the names of the fields whose values stay Base64.
    fn of(schema: &Json<'_>, holder: &str, bytes: &mut BTreeSet<String>) -> Option<Self> {
        let text = |name| member(schema, name).map(Json::text);
        let name = text("name").unwrap_or_default();

        Some(match &*text("type")? {
            "bytes" => {
                // Bytes are a decimal only with that logical name and a usable scale.
                let scale = if name == DECIMAL {
                    member(schema, "parameters")
                        .and_then(|parameters| scale(member(parameters, "scale")?))
                } else {
                    None
                };
                if scale.is_none() {
                    bytes.insert(holder.to_owned());
                }
                scale.map_or(Self::Plain, |scale| Self::Decimal { scale })
            }
            "struct" if name == VARIABLE_DECIMAL => Self::VariableDecimal,
            "struct" => {
                let Json::List(fields) = member(schema, "fields")? else {
                    return None;
                };
                let mut shapes = HashMap::new();
                for field in fields {
                    let name = member(field, "field")?.text().into_owned();
                    let shape = Self::of(field, &name, bytes)?;
                    shapes.insert(name, shape);
                }
                Self::Struct(shapes)
            }
            "array" => Self::Array(Self::of(member(schema, "items")?, holder, bytes)?.into()),
            "map" => {
                // Keys are shown as they are stored. Their schema is read only to check it, and to find bytes in it.
                Self::of(member(schema, "keys")?, holder, bytes)?;
                Self::Map(Self::of(member(schema, "values")?, holder, bytes)?.into())
            }
            kind if SCALAR_TYPES.contains(&kind) => {
                Time::named(&name).map_or(Self::Plain, Self::Time)
            }
            _ => return None,
        })
    }

    /// Replaces each stored form in a value by what it means.
    fn show(&self, json: &mut Json<'_>) {
        // `None` keeps the value: it is plain, does not fit its schema, or is a container that was changed in place.
        let meaning = match (self, &mut *json) {
            (Self::Decimal { scale }, Json::Text(coded)) => decimal(coded, *scale),
            (Self::VariableDecimal, parts) => variable_decimal(parts),
            (Self::Time(time), Json::Number(digits)) => {
                digits.parse().ok().and_then(|count| time.text(count))
            }
            (Self::Struct(shapes), Json::Object(members)) => {
                for (name, value) in members {
                    shapes.get(&**name).unwrap_or(&Self::Plain).show(value);
                }
                None
            }
            (Self::Array(shape), Json::List(items)) => {
                items.iter_mut().for_each(|item| shape.show(item));
                None
            }
            (Self::Map(shape), Json::Object(members)) => {
                members.iter_mut().for_each(|(_, value)| shape.show(value));
                None
            }
            // A map whose keys are not strings is a list of pairs.
            (Self::Map(shape), Json::List(pairs)) => {
                for pair in pairs {
                    if let Json::List(pair) = pair
                        && let [_, value] = &mut pair[..]
                    {
                        shape.show(value);
                    }
                }
                None
            }
            _ => None,
        };

        if let Some(meaning) = meaning {
            *json = Json::Text(meaning.into());
        }
    }
}

impl Time {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            DATE | "io.debezium.time.Date" => Self::Date,
            TIME | "io.debezium.time.Time" => Self::OfDay(3),
            "io.debezium.time.MicroTime" => Self::OfDay(6),
            "io.debezium.time.NanoTime" => Self::OfDay(9),
            TIMESTAMP => Self::Instant(3),
            "io.debezium.time.Timestamp" => Self::Local(3),
            "io.debezium.time.MicroTimestamp" => Self::Local(6),
            "io.debezium.time.NanoTimestamp" => Self::Local(9),
            _ => return None,
        })
    }

    /// `None` for a time beyond the calendar, such as PostgreSQL's `infinity`, or beyond the day.
    fn text(self, count: i64) -> Option<String> {
        let unit_ns = match self {
            Self::Date => DAY_NS,
            Self::OfDay(digits) | Self::Instant(digits) | Self::Local(digits) => {
                10_i128.pow(9 - digits as u32)
            }
        };
        let nanoseconds = i128::from(count) * unit_ns;
        let since = SignedDuration::new(
            (nanoseconds / 1_000_000_000).try_into().ok()?,
            (nanoseconds % 1_000_000_000) as i32,
        );
        let at = civil::date(1970, 1, 1).at(0, 0, 0, 0).checked_add(since);
        let at = at.ok().filter(|at| at.year() >= 1)?;

        match self {
            Self::Date => Some(at.date().to_string()),
            Self::OfDay(digits) => (0..DAY_NS)
                .contains(&nanoseconds)
                .then(|| format!("{:.digits$}", at.time())),
            Self::Instant(digits) => Some(format!("{at:.digits$}Z")),
            Self::Local(digits) => Some(format!("{at:.digits$}")),
        }
    }
}

fn scale(json: &Json<'_>) -> Option<i32> {
    let scale: i32 = json.text().parse().ok()?;
    (scale.unsigned_abs() as usize <= DECIMAL_DIGITS_MAX).then_some(scale)
}

fn decimal(coded: &str, scale: i32) -> Option<String> {
    let bytes = BASE64_STANDARD.decode(coded).ok()?;
    (1..=DECIMAL_DIGITS_MAX)
        .contains(&bytes.len())
        .then(|| Decimal::from_bytes(&bytes, scale).to_plain_string())
}

fn variable_decimal(parts: &Json<'_>) -> Option<String> {
    decimal(
        &member(parts, "value")?.text(),
        scale(member(parts, "scale")?)?,
    )
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::*;

    const ROW: &str = r#"{"schema":{"type":"struct","fields":[
        {"type":"int64","field":"id"},
        {"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"price"},
        {"type":"struct","name":"io.debezium.data.VariableScaleDecimal","fields":[],"field":"rate"},
        {"type":"array","items":{"type":"int32","name":"io.debezium.time.Date"},"field":"days"},
        {"type":"int64","name":"io.debezium.time.MicroTimestamp","field":"made"},
        {"type":"int64","name":"org.apache.kafka.connect.data.Timestamp","field":"never"},
        {"type":"map","keys":{"type":"int8"},"values":{"type":"int64","name":"io.debezium.time.MicroTime"},"field":"hours"},
        {"type":"array","items":{"type":"bytes"},"field":"photos"}]},
        "payload":{"id":9007199254740993,"price":"+x4=","rate":{"scale":3,"value":"BNI="},"days":[1,null],
        "made":1700000000000001,"never":9223372036825200000,"hours":[[1,3600000000]],"photos":["AQ=="]}}"#;

    fn payload(text: &str) -> Option<String> {
        Some(Envelopes::default().open(text)?.payload)
    }

    #[test]
    fn decimals_and_times_are_shown_as_what_they_mean() {
        let envelope = Envelopes::default().open(ROW).unwrap();
        assert_eq!(
            envelope.payload(),
            concat!(
                r#"{"id":9007199254740993,"price":"-12.50","rate":"1.234","days":["1970-01-02",null],"#,
                r#""made":"2023-11-14T22:13:20.000001","never":9223372036825200000,"#,
                r#""hours":[[1,"01:00:00.000000"]],"photos":["AQ=="]}"#
            )
        );
        assert_eq!(Vec::from_iter(envelope.holders_of_bytes()), ["photos"]);
    }

    #[test]
    fn other_json_with_these_names_is_no_envelope() {
        assert_eq!(payload(r#"{"payload":7,"schema":null}"#).unwrap(), "7");
        for text in [
            r#"{"schema":"v2","payload":{}}"#,
            r#"{"schema":{"type":"object"},"payload":{}}"#,
            r#"{"schema":null,"payload":1,"id":2}"#,
            r#"{"payload":1,"payload":2}"#,
            r#"{"schema":null,"payload":1} more"#,
        ] {
            assert_eq!(payload(text), None, "{text}");
        }
    }

    #[test]
    fn a_damaged_envelope_gives_json_or_nothing() {
        let mut random = Random::new(1);
        let mut envelopes = Envelopes::default();
        let mut opened = 0;
        for _ in 0..2000 {
            let mut bytes = ROW.as_bytes().to_vec();
            let at = random.below(bytes.len() as u64) as usize;
            bytes[at] = b"9-e\"{[,A"[random.below(8) as usize];
            if let Some(envelope) = envelopes.open(str::from_utf8(&bytes).unwrap()) {
                assert!(Json::parse(envelope.payload()).is_some());
                opened += 1;
            }
        }
        assert!(opened > 200, "{opened}");
    }
}
