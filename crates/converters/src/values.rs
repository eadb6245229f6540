//! Rules for Connect's values that all formats share.

use klamm_connect_api::data::{
    DATE, DAY_MS, DECIMAL, Decimal, Map, Schema, SchemaAndValue, Struct, TIME, TIMESTAMP, Type,
    Value,
};

use crate::limits::DECIMAL_BYTES_MAX;

/// The parameter with the digits of a decimal.
pub(crate) const PRECISION: &str = "connect.decimal.precision";
/// The parameter with the size of Avro's `fixed`.
pub(crate) const FIXED_SIZE: &str = "connect.fixed.size";

/// Returns the value of a field. As in Confluent's converters, its default stands in for null, unless the
/// field is optional and `keeps_nulls`.
pub(crate) fn field_value(of: &Struct, index: usize, keeps_nulls: bool) -> &Value {
    let is_kept = keeps_nulls && of.schema().fields()[index].schema.is_optional();
    if is_kept {
        &of.values()[index]
    } else {
        of.value_at(index)
    }
}

/// Returns the member of a union's struct that is set, with its index.
pub(crate) fn chosen_member(union: &Struct) -> Option<(usize, &Value)> {
    union
        .values()
        .iter()
        .enumerate()
        .find(|(_, value)| !value.is_null())
}

/// Returns the struct of a union in which one member is set.
pub(crate) fn union_of(schema: &Schema, index: usize, value: Value) -> Value {
    let mut values = vec![Value::Null; schema.fields().len()];
    values[index] = value;
    Struct::from_values(schema, values).into()
}

/// Returns the pairs of a map in the order of Java's `HashMap`, which decides the bytes of a key.
pub(crate) fn in_java_order(map: &Map) -> Vec<(&Value, &Value)> {
    let pairs: Vec<_> = map.iter().collect();
    let places: Map = pairs
        .iter()
        .zip(0_i64..)
        .map(|((key, _), at)| ((*key).clone(), at.into()))
        .collect();
    places
        .in_java_order()
        .iter()
        .filter_map(|(_, at)| Some(pairs[at.as_i64()? as usize]))
        .collect()
}

/// Whether a map is written with its keys as names. Other maps are lists of pairs.
pub(crate) fn has_text_keys(map: &Schema) -> bool {
    map.key_schema()
        .is_some_and(|keys| keys.kind() == Type::String && !keys.is_optional())
}

/// Returns the schema of an array's items, or of a map's keys or values.
pub(crate) fn inner(schema: Option<&Schema>) -> Result<&Schema, String> {
    schema.ok_or_else(|| "an array or a map has no schema for its contents".to_owned())
}

/// Whether one definition serves both. Docs, defaults and most parameters may differ from use to use.
pub(crate) fn has_same_shape(one: &Schema, other: &Schema) -> bool {
    let is_same = |one: &Schema, other: &Schema| {
        one.is_optional() == other.is_optional() && has_same_shape(one, other)
    };
    let contents = [
        (one.key_schema(), other.key_schema()),
        (one.value_schema(), other.value_schema()),
    ];

    (one.kind(), one.name(), one.fields().len())
        == (other.kind(), other.name(), other.fields().len())
        && ["scale", PRECISION, FIXED_SIZE]
            .iter()
            .all(|name| one.parameters().get(*name) == other.parameters().get(*name))
        && one
            .fields()
            .iter()
            .zip(other.fields())
            .all(|(a, b)| a.name == b.name && is_same(&a.schema, &b.schema))
        && contents
            .into_iter()
            .filter_map(|(a, b)| a.zip(b))
            .all(|(a, b)| is_same(a, b))
}

/// Returns the symbols of an enum, which are the parameters below `prefix`, with their values.
pub(crate) fn symbols<'s>(
    schema: &'s Schema,
    prefix: &'s str,
) -> impl Iterator<Item = (&'s str, &'s str)> {
    let pairs = schema.parameters_in_order();
    pairs.filter_map(move |(name, value)| {
        Some((name.strip_prefix(prefix)?.strip_prefix('.')?, value))
    })
}

/// Returns an integer, or the number that Connect stores for a date, a time or a timestamp.
pub(crate) fn integer(schema: Option<&Schema>, value: &Value) -> Result<i64, String> {
    match (schema.and_then(Schema::name), value.as_ms()) {
        (Some(DATE), Some(ms)) if ms % DAY_MS == 0 => Ok(ms / DAY_MS),
        (Some(TIME), Some(ms @ 0..=DAY_MS)) | (Some(TIMESTAMP), Some(ms)) => Ok(ms),
        (Some(DATE), Some(_)) => Err("a Connect Date value must not have a time of day".to_owned()),
        (Some(TIME), Some(_)) => {
            Err("a Connect Time value must be between 0 and 24 hours".to_owned())
        }
        _ => value.as_i64().ok_or_else(|| mismatch("an integer", value)),
    }
}

/// The reverse of [`integer`].
pub(crate) fn from_integer(schema: &Schema, number: i64) -> Result<Value, String> {
    let value = match (schema.name(), schema.kind()) {
        (Some(DATE), _) => i32::try_from(number)
            .ok()
            .map(|days| Value::Date(i64::from(days) * DAY_MS)),
        (Some(TIME), _) => (0..=DAY_MS)
            .contains(&number)
            .then_some(Value::Time(number)),
        (Some(TIMESTAMP), _) => Some(Value::Timestamp(number)),
        (_, Type::Int8) => number.try_into().ok().map(Value::Int8),
        (_, Type::Int16) => number.try_into().ok().map(Value::Int16),
        (_, Type::Int32) => number.try_into().ok().map(Value::Int32),
        _ => Some(Value::Int64(number)),
    };
    value.ok_or_else(|| {
        format!(
            "{number} is beyond the range of {}",
            schema.name().unwrap_or(schema.kind().name())
        )
    })
}

/// Returns bytes, or the decimal that they stand for.
pub(crate) fn from_bytes(schema: &Schema, bytes: &[u8]) -> Result<Value, String> {
    match schema.name() {
        Some(DECIMAL) => decimal(bytes, scale(schema)?).map(Value::Decimal),
        _ => Ok(bytes.into()),
    }
}

pub(crate) fn decimal(unscaled: &[u8], scale: i32) -> Result<Decimal, String> {
    if unscaled.len() > DECIMAL_BYTES_MAX {
        return Err(format!("a decimal has more than {DECIMAL_BYTES_MAX} bytes"));
    }
    Ok(Decimal::from_bytes(unscaled, scale))
}

pub(crate) fn scale(schema: &Schema) -> Result<i32, String> {
    schema
        .scale()
        .ok_or_else(|| "a decimal's schema has no scale".to_owned())
}

pub(crate) fn rescaled(number: &Decimal, scale: i32) -> Result<Decimal, String> {
    if number.scale() == scale {
        return Ok(number.clone());
    }
    number
        .with_scale(scale)
        .ok_or_else(|| format!("a decimal has more than {scale} digits after the point"))
}

pub(crate) fn digits(number: &Decimal) -> usize {
    number.unscaled().magnitude().to_string().len()
}

/// Returns a number as a double, if that holds it exactly.
pub(crate) fn double(value: &Value) -> Result<f64, String> {
    let is_exact = |float: &f64| {
        value
            .as_i64()
            .is_none_or(|number| *float as i128 == i128::from(number))
    };
    value
        .as_f64()
        .filter(is_exact)
        .ok_or_else(|| mismatch("a number that a double holds", value))
}

/// Returns a number as a float, if that holds it exactly.
pub(crate) fn float(value: &Value) -> Result<f32, String> {
    let exact = double(value)
        .ok()
        .filter(|wide| wide.is_nan() || f64::from(*wide as f32) == *wide);
    exact
        .map(|wide| wide as f32)
        .ok_or_else(|| mismatch("a number that a float holds", value))
}

/// Returns the error for a value of the wrong type. It names only the type, since a value may be
/// secret.
pub(crate) fn mismatch(wanted: &str, value: &Value) -> String {
    let found = match value {
        Value::Null => "null",
        Value::Decimal(_) => "decimal",
        _ => value.kind().map_or("date or time", Type::name),
    };
    format!("expected {wanted}, found {found}")
}

/// Returns data whose type contains itself. Connect's schemas cannot, so structs become maps.
pub(crate) fn schemaless(value: Value) -> SchemaAndValue {
    SchemaAndValue::schemaless(without_structs(value))
}

fn without_structs(value: Value) -> Value {
    match value {
        Value::Struct(of) => {
            let schema = of.schema().clone();
            let names = schema
                .fields()
                .iter()
                .map(|field| Value::from(field.name.as_str()));
            Value::Map(
                names
                    .zip(of.into_values().into_iter().map(without_structs))
                    .collect(),
            )
        }
        Value::Array(items) => Value::Array(items.into_iter().map(without_structs).collect()),
        Value::Map(map) => Value::Map(
            map.into_iter()
                .map(|(key, value)| (without_structs(key), without_structs(value)))
                .collect(),
        ),
        _ => value,
    }
}
