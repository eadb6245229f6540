//! From JSON text to Connect's values. Numbers are read from their digits.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_connect_api::data::{DECIMAL, Decimal, Digits, Map, Schema, Struct, Type, Value};
use klamm_formats::json::{Level, Raw};

use super::discriminators::Discriminators;
use super::{JsonFormat, UNION};
use crate::format::within;
use crate::limits::{Budget, VALUE_BYTES};
use crate::values::{self, from_bytes, from_integer, inner, union_of};

type Members<'j> = [(Cow<'j, str>, Raw<'j>)];

pub(super) fn whole(
    format: &JsonFormat,
    discriminators: &Discriminators,
    schema: &Schema,
    text: Raw<'_>,
) -> Result<Value, String> {
    Decoder {
        format,
        discriminators,
        budget: Budget::for_value(text.as_str().len()),
    }
    .any(schema, text)
}

struct Decoder<'a> {
    format: &'a JsonFormat,
    discriminators: &'a Discriminators,
    /// The schema bounds the depth, so this counts only memory and repeated work.
    budget: Budget,
}

impl Decoder<'_> {
    /// Reads a value of `schema`. `Raw::open` parses one level, and leaves the nested values as text.
    fn any(&mut self, schema: &Schema, text: Raw<'_>) -> Result<Value, String> {
        self.budget.spend(VALUE_BYTES)?;
        Ok(
            match (
                schema.kind(),
                text.open().map_err(|error| error.to_string())?,
            ) {
                // Null becomes the default, except in an optional field with `ignore.default.for.nullables`.
                (_, Level::Null) => match schema.default_value() {
                    Some(default) if !(self.format.keeps_nulls && schema.is_optional()) => {
                        self.copy(default)?
                    }
                    _ if schema.is_optional() => Value::Null,
                    _ => return Err(format!("expected {}, found null", schema.kind().name())),
                },
                (Type::Struct, node) if schema.name() == Some(UNION) => {
                    self.union(schema, text, &node)?
                }
                (Type::Boolean, Level::Boolean(truth)) => truth.into(),
                (Type::String, Level::String(text)) => text.into(),
                (Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64, Level::Number(digits)) => {
                    from_integer(
                        schema,
                        integer(digits).ok_or("the number is not a 64-bit integer")?,
                    )?
                }
                (kind @ (Type::Float32 | Type::Float64), Level::Number(digits)) => {
                    self.fraction(kind, digits)?
                }
                (kind @ (Type::Float32 | Type::Float64), Level::String(word))
                    if is_not_finite(&word) =>
                {
                    self.fraction(kind, &word)?
                }
                (Type::Bytes, Level::String(text)) => from_bytes(
                    schema,
                    &BASE64_STANDARD
                        .decode(text)
                        .map_err(|_| "the string is not Base64")?,
                )?,
                (Type::Bytes, Level::Number(digits)) if schema.name() == Some(DECIMAL) => {
                    let number: Decimal = digits.parse().map_err(|_| "the number is too long")?;
                    // Rescaling can add a digit for each step of the scale, so a short text may become huge.
                    self.budget
                        .spend(number.scale().abs_diff(values::scale(schema)?) as usize)?;
                    values::rescaled(&number, values::scale(schema)?)?.into()
                }
                (Type::Array, Level::Array(items)) => {
                    let schema = inner(schema.value_schema())?;
                    items
                        .into_iter()
                        .map(|item| self.any(schema, item))
                        .collect::<Result<Vec<_>, _>>()?
                        .into()
                }
                (Type::Map, Level::Object(members)) if values::has_text_keys(schema) => {
                    let of = inner(schema.value_schema())?;
                    let pairs = members
                        .iter()
                        .map(|(name, text)| Ok((name.as_ref().into(), self.any(of, *text)?)));
                    Map::merged(pairs.collect::<Result<Vec<_>, String>>()?).into()
                }
                // A map whose keys cannot be names is a list of pairs. A repeated key keeps its last value.
                (Type::Map, Level::Array(pairs)) => Map::merged(
                    pairs
                        .into_iter()
                        .map(|pair| self.pair(schema, pair))
                        .collect::<Result<Vec<_>, _>>()?,
                )
                .into(),
                (Type::Struct, Level::Object(members)) => self.object(schema, &members)?,
                (kind, _) => return Err(format!("expected {}, found another type", kind.name())),
            },
        )
    }

    fn copy(&mut self, default: &Value) -> Result<Value, String> {
        self.budget
            .spend(default.memory_size())
            .map(|()| default.clone())
    }

    fn fraction(&self, kind: Type, text: &str) -> Result<Value, String> {
        let (value, fits): (Option<Value>, fn(&Digits) -> bool) = match kind {
            Type::Float32 => (text.parse::<f32>().ok().map(Value::from), Digits::fits_f32),
            _ => (text.parse::<f64>().ok().map(Value::from), Digits::fits_f64),
        };
        let may_round =
            |value: &Value| self.format.rounds && value.as_f64().is_some_and(f64::is_finite);
        let is_exact =
            is_not_finite(text) || Digits::parse(text).is_some_and(|digits| fits(&digits));

        let advice = || {
            format!(
                "{} cannot hold all digits of the number; rounding.enabled=true rounds it",
                kind.name()
            )
        };
        value
            .filter(|value| is_exact || may_round(value))
            .ok_or_else(advice)
    }

    fn pair(&mut self, map: &Schema, pair: Raw<'_>) -> Result<(Value, Value), String> {
        let Ok(Level::Object(members)) = pair.open() else {
            return Err("expected a key and a value".to_owned());
        };

        let part = |name: &str| {
            members
                .iter()
                .find(|(known, _)| known == name)
                .map(|(_, text)| *text)
        };
        let (Some(key), Some(value), 2) = (part("key"), part("value"), members.len()) else {
            return Err("expected a key and a value".to_owned());
        };
        Ok((
            self.any(inner(map.key_schema())?, key)?,
            self.any(inner(map.value_schema())?, value)?,
        ))
    }

    fn object(&mut self, schema: &Schema, members: &Members<'_>) -> Result<Value, String> {
        let fields = schema.fields();
        self.budget.spend(fields.len() * VALUE_BYTES)?;

        let mut given = vec![None; fields.len()];
        for (place, (name, text)) in members.iter().enumerate() {
            let in_place = fields
                .get(place)
                .filter(|field| field.name == *name)
                .map(|_| place);
            match in_place.or_else(|| schema.field_index(name)) {
                Some(index) => given[index] = Some(*text),
                None if self.format.refuses_unknown => {
                    return Err(format!(
                        "the schema has no property {name:.100}; json.fail.unknown.properties=false drops it"
                    ));
                }
                None => {}
            }
        }

        let values = fields.iter().zip(given).map(|(field, text)| match text {
            Some(text) => self.any(&field.schema, text).map_err(within(&field.name)),
            None => self.copy(field.schema.default_value().unwrap_or(&Value::Null)),
        });
        Ok(Struct::from_values(schema, values.collect::<Result<_, _>>()?).into())
    }

    /// Reads a union, which is a struct with one optional field for each alternative. It takes the
    /// first alternative that holds the value. Among structs, the one that has most of the
    /// value's properties is tried first, and one whose `const` or `enum` contradicts the value last.
    fn union(&mut self, schema: &Schema, text: Raw<'_>, node: &Level<'_>) -> Result<Value, String> {
        let members: &Members<'_> = if let Level::Object(members) = node {
            members
        } else {
            &[]
        };
        let unknown = |of: &Schema| {
            members
                .iter()
                .filter(|(name, _)| of.field_index(name).is_none())
                .count()
        };

        let mut order: Vec<_> = schema
            .fields()
            .iter()
            .map(|field| &field.schema)
            .enumerate()
            .collect();
        order.sort_by_cached_key(|(_, of)| match of.kind() {
            Type::Struct if self.contradicts(of, members) => members.len() + 1 + unknown(of),
            Type::Struct => unknown(of),
            // The string "NaN" is a number only if it can be nothing else.
            Type::Float32 | Type::Float64 => usize::from(matches!(node, Level::String(_))),
            _ => 0,
        });

        for (index, alternative) in order {
            // Each attempt parses the text again, and nested unions multiply the attempts. So each costs a part of
            // the text's length.
            self.budget.spend(VALUE_BYTES + text.as_str().len() / 8)?;
            if let Ok(value) = self.any(alternative, text) {
                return Ok(union_of(schema, index, value));
            }
        }
        Err("the value matches none of the alternatives in its union schema".to_owned())
    }

    fn contradicts(&self, alternative: &Schema, members: &Members<'_>) -> bool {
        members.iter().any(|(name, text)| {
            let allowed = self.discriminators.allowed(alternative, name);
            allowed.is_some_and(|allowed| {
                let given = match text.open() {
                    Ok(Level::String(text)) => text.into(),
                    Ok(Level::Boolean(truth)) => truth.into(),
                    Ok(Level::Number(digits)) => integer(digits).into(),
                    // Null stands for a default, so it tells nothing.
                    Ok(Level::Null) => return false,
                    _ => return true,
                };
                !allowed.contains(&given)
            })
        })
    }
}

/// JSON Schema counts `1.0` and `1e2` as integers.
fn integer(digits: &str) -> Option<i64> {
    if let Ok(integer) = digits.parse() {
        return Some(integer);
    }
    if !(-19..=0).contains(&Digits::parse(digits)?.scale()) {
        return None;
    }

    digits
        .parse::<Decimal>()
        .ok()?
        .with_scale(0)?
        .unscaled()
        .try_into()
        .ok()
}

fn is_not_finite(word: &str) -> bool {
    matches!(word, "NaN" | "Infinity" | "-Infinity")
}
