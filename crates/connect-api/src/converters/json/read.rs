//! From JSON to schemas and values. As in Kafka, a scalar of the wrong type becomes 0, false or null.

use base64::alphabet::STANDARD;
use base64::engine::{Engine, GeneralPurpose, GeneralPurposeConfig};

use super::Rules;
use super::node::{Node, Text, get, open, unexpected};
use crate::Error;
use crate::data::java_text::number_format;
use crate::data::{
    DATE, DAY_MS, DECIMAL, Decimal, Map, Schema, Struct, TIME, TIMESTAMP, Type, Value, numbers,
    validate,
};

impl Rules {
    pub(super) fn optional_schema(self, text: Text<'_>) -> Result<Option<Schema>, Error> {
        match open(text)? {
            Node::Null => Ok(None),
            node => self.schema(&node).map(Some),
        }
    }

    fn schema(self, node: &Node<'_>) -> Result<Schema, Error> {
        let mut schema = self
            .bare_schema(node)?
            .set_optional(matches!(get(node, "optional")?, Node::Boolean(true)));
        if let Node::String(name) = get(node, "name")? {
            schema = schema.named(name);
        }
        if let Node::Number(digits) = get(node, "version")?
            && let Ok(version) = digits.parse::<i64>()
        {
            schema = schema.version(version as i32);
        }
        if let Node::String(doc) = get(node, "doc")? {
            schema = schema.doc(doc);
        }

        for (name, text) in get(node, "parameters")?.members() {
            let Node::String(value) = open(*text)? else {
                return Err(Error::data("Schema parameters must have string values."));
            };
            schema = schema.parameter(name.as_ref(), value);
        }

        let Some(default) = node.member("default") else {
            return Ok(schema);
        };
        let default = self.value(Some(&schema), open(default)?)?;
        schema.try_default(default)
    }

    fn bare_schema(self, node: &Node<'_>) -> Result<Schema, Error> {
        let Node::String(kind) = get(node, "type")? else {
            return Err(Error::data("Schema must contain 'type' field"));
        };

        let part = |member, whole, part| match get(node, member)? {
            Node::Null => Err(Error::data(format!(
                "{whole} schema did not specify the {part} type"
            ))),
            inner => self.schema(&inner),
        };

        match (kind.as_str(), Type::named(&kind)) {
            ("float", _) => Ok(Schema::float32()),
            ("double", _) => Ok(Schema::float64()),
            ("array", _) => Ok(Schema::array(part("items", "Array", "element")?)),
            ("map", _) => Ok(Schema::map(
                part("keys", "Map", "key")?,
                part("values", "Map", "value")?,
            )),
            ("struct", _) => self.struct_schema(get(node, "fields")?),
            (_, None | Some(Type::Float32 | Type::Float64)) => {
                Err(Error::data(format!("Unknown schema type: {kind}")))
            }
            (_, Some(kind)) => Ok(Schema::new(kind)),
        }
    }

    fn struct_schema(self, fields: Node<'_>) -> Result<Schema, Error> {
        let Node::Array(fields) = fields else {
            return Err(Error::data(
                "Struct schema's \"fields\" argument is not an array.",
            ));
        };

        let mut schema = Schema::structure();
        for field in fields {
            let field = open(field)?;
            let Node::String(name) = get(&field, "field")? else {
                return Err(Error::data(
                    "Struct schema's field name not specified properly",
                ));
            };
            schema = schema.try_field(&name, self.schema(&field)?)?;
        }
        Ok(schema)
    }

    /// Converts JSON to a value of the schema. The name of a logical type takes precedence over the physical type.
    pub(super) fn value(self, schema: Option<&Schema>, node: Node<'_>) -> Result<Value, Error> {
        let Some(schema) = schema else {
            return self.schemaless(node);
        };
        match (schema.name(), schema.kind(), node) {
            (_, kind, Node::Null) => match schema.default_value() {
                // `keeps_nulls` stands for `replace.null.with.default=false`.
                Some(default) if !self.keeps_nulls => Ok(default.clone()),
                _ if schema.is_optional() => Ok(Value::Null),
                _ => Err(Error::data(format!(
                    "Invalid null value for required {kind} field"
                ))),
            },
            (Some(DECIMAL), _, node) => decimal(schema, node).map(Value::Decimal),
            (Some(logical @ (DATE | TIME | TIMESTAMP)), _, node) => temporal(logical, &node),
            (_, Type::Struct, node) => self.structure(schema, &node),
            (_, Type::Array, node) => self.array(schema.value_schema(), node),
            (_, Type::Map, node) if schema.key_schema().map(Schema::kind) == Some(Type::String) => {
                self.object(schema.value_schema(), node)
            }
            (_, Type::Map, node) => self.tuples(schema, node),
            (_, Type::Boolean, node) => Ok(matches!(node, Node::Boolean(true)).into()),
            (_, Type::String, Node::String(text)) => Ok(text.into()),
            (_, Type::Bytes, Node::String(text)) => base64(&text)
                .map(Value::Bytes)
                .map_err(|error| Error::data("Invalid bytes field").caused_by(error)),
            (_, Type::String | Type::Bytes, _) => Ok(Value::Null),
            // Only the numeric types are left.
            (_, Type::Float32, Node::Number("-0.0")) if self.keeps_negative_zero => {
                Ok(Value::Float32(-0.0))
            }
            (_, Type::Float64, Node::Number("-0.0")) if self.keeps_negative_zero => {
                Ok(Value::Float64(-0.0))
            }
            (_, kind, Node::Number(digits)) => number(digits, kind),
            // Kafka writes these three as strings too, but reads them back as 0.
            (_, kind @ (Type::Float32 | Type::Float64), Node::String(text))
                if matches!(&*text, "NaN" | "Infinity" | "-Infinity") =>
            {
                number(&text, kind)
            }
            (_, kind, _) => number("0", kind),
        }
    }

    fn schemaless(self, node: Node<'_>) -> Result<Value, Error> {
        match node {
            Node::Null => Ok(Value::Null),
            Node::Boolean(truth) => Ok(truth.into()),
            Node::Number(digits) => number(
                digits,
                if is_integral(digits) {
                    Type::Int64
                } else {
                    Type::Float64
                },
            ),
            Node::String(text) => Ok(text.into()),
            Node::Array(_) => self.array(None, node),
            Node::Object(_) => self.object(None, node),
        }
    }

    fn array(self, schema: Option<&Schema>, node: Node<'_>) -> Result<Value, Error> {
        let items = match node {
            Node::Array(items) => items,
            other => other.members().iter().map(|(_, text)| *text).collect(),
        };
        items
            .into_iter()
            .map(|item| self.value(schema, open(item)?))
            .collect::<Result<_, _>>()
            .map(Value::Array)
    }

    fn object(self, schema: Option<&Schema>, node: Node<'_>) -> Result<Value, Error> {
        let Node::Object(members) = node else {
            return Err(unexpected(
                &node,
                "Maps with string fields should be encoded as JSON objects, but found",
            ));
        };
        hash_map(
            members.into_iter().map(|(name, text)| {
                Ok((name.into_owned().into(), self.value(schema, open(text)?)?))
            }),
        )
    }

    fn tuples(self, schema: &Schema, node: Node<'_>) -> Result<Value, Error> {
        let Node::Array(entries) = node else {
            return Err(unexpected(
                &node,
                "Maps with non-string fields should be encoded as JSON array of tuples, but found",
            ));
        };
        hash_map(entries.into_iter().map(|entry| match open(entry)? {
            Node::Array(pair) if pair.len() == 2 => Ok((
                self.value(schema.key_schema(), open(pair[0])?)?,
                self.value(schema.value_schema(), open(pair[1])?)?,
            )),
            Node::Array(items) => Err(Error::data(format!(
                "Found invalid map entry, expected length 2 but found :{}",
                items.len()
            ))),
            other => Err(unexpected(
                &other,
                "Found invalid map entry instead of array tuple:",
            )),
        }))
    }

    fn structure(self, schema: &Schema, node: &Node<'_>) -> Result<Value, Error> {
        if !matches!(node, Node::Object(_)) {
            return Err(unexpected(
                node,
                "Structs should be encoded as JSON objects, but found",
            ));
        }

        let values = schema.fields().iter().map(|field| {
            let value = self.value(Some(&field.schema), get(node, &field.name)?)?;
            validate(Some(&field.name), &field.schema, &value).map(|()| value)
        });
        Ok(Struct::from_values(schema, values.collect::<Result<_, _>>()?).into())
    }
}

fn hash_map(pairs: impl Iterator<Item = Result<(Value, Value), Error>>) -> Result<Value, Error> {
    Ok(Map::merged(pairs.collect::<Result<Vec<_>, _>>()?)
        .in_java_order()
        .into())
}

fn is_integral(digits: &str) -> bool {
    !digits.contains(['.', 'e', 'E'])
}

fn number(digits: &str, kind: Type) -> Result<Value, Error> {
    // Kafka reads floats as decimals, which have no negative zero; adding 0 drops that sign.
    let direct = match kind {
        Type::Float32 => digits
            .parse()
            .ok()
            .map(|number: f32| Value::Float32(number + 0.0)),
        Type::Float64 => digits
            .parse()
            .ok()
            .map(|number: f64| Value::Float64(number + 0.0)),
        _ => digits.parse().ok().map(Value::Int64),
    };
    let exact = direct.map_or_else(|| digits.parse().map(Value::Decimal), Ok)?;
    Ok(numbers::convert(&exact, kind).into())
}

fn base64(text: &str) -> Result<Vec<u8>, Error> {
    const ENGINE: GeneralPurpose = GeneralPurpose::new(
        &STANDARD,
        GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
    );
    ENGINE
        .decode(text.split_whitespace().collect::<String>())
        .map_err(|error| {
            Error::of_class(
                "com.fasterxml.jackson.databind.exc.InvalidFormatException",
                format!("invalid Base64: {error}"),
            )
        })
}

fn decimal(schema: &Schema, node: Node<'_>) -> Result<Decimal, Error> {
    let from_text = |text: &str| match base64(text)? {
        bytes if bytes.is_empty() => Err(number_format(text)),
        bytes => Ok(Decimal::from_bytes(&bytes, scale(schema)?)),
    };

    match node {
        Node::Number(digits) => digits.parse(),
        Node::String(text) => from_text(&text)
            .map_err(|error| Error::data("Invalid bytes for Decimal field").caused_by(error)),
        _ => Err(unexpected(
            &node,
            "Invalid type for Decimal, underlying representation should be numeric or bytes but was",
        )),
    }
}

pub(super) fn scale(schema: &Schema) -> Result<i32, Error> {
    schema
        .scale()
        .ok_or_else(|| Error::data("Invalid Decimal schema: scale parameter not found."))
}

/// Reads a `DATE` in days since 1970, a `TIME` in milliseconds since midnight, or else a `TIMESTAMP` in
/// milliseconds since 1970. The values of all three hold milliseconds.
fn temporal(logical: &str, node: &Node<'_>) -> Result<Value, Error> {
    let digits = if let Node::Number(digits) = node {
        Some(*digits)
    } else {
        None
    };
    let wrong = |name, kind| {
        unexpected(
            node,
            &format!("Invalid type for {name}, underlying representation should be {kind} but was"),
        )
    };
    let int = |name| {
        digits
            .and_then(|digits| digits.parse::<i32>().ok())
            .map(i64::from)
            .ok_or_else(|| wrong(name, "integer"))
    };

    match logical {
        DATE => Ok(Value::Date(int("Date")? * DAY_MS)),
        TIME => match int("Time")? {
            ms @ 0..=DAY_MS => Ok(Value::Time(ms)),
            _ => Err(Error::data(
                "Time values must use number of milliseconds greater than 0 and less than 86400000",
            )),
        },
        _ => {
            let digits = digits
                .filter(|digits| is_integral(digits))
                .ok_or_else(|| wrong("Timestamp", "integral"))?;
            // An integer beyond 64 bits wraps, so `as_i64` always finds a number.
            Ok(number(digits, Type::Int64)?
                .as_i64()
                .map(Value::Timestamp)
                .into())
        }
    }
}
