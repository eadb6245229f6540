//! Finds the type for a value: from its schema, or else from the value itself.
//!
//! A struct without fields stands for a type that is not known yet, such as that of an empty array's items.

use klamm_columns::change::Typed;
use klamm_columns::logical::{self, Form};
use klamm_columns::types::Kind;
use klamm_connect_api::Error;
use klamm_connect_api::data::{self, Digits, Value};

use super::input::{Input, Scalar};
use super::{evolve, scalar};
use crate::format::schema::{Field, Primitive, Type};
use crate::limits::{DEPTH_MAX, FIELDS_MAX, PRECISION_MAX};

/// The Avro converter gives a struct this parameter, followed by a field's name, for the aliases of that field.
const ALIASES: &str = "klamm.aliases.";

/// How much a value's schema says about later values.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Trust {
    Schema,
    /// The schema was made from this one value, so it has only guessed the type of a null or of an empty array.
    Scalars,
}

/// Returns the columns for the fields of a value, or else one column for the value under `name`.
pub(super) fn columns(input: Input<'_>, name: &str, trust: Trust) -> Result<Vec<Field>, Error> {
    // The entries of a map become columns here, even if it has a schema.
    let is_map = matches!(
        input,
        Input::Typed(Typed {
            value: Value::Map(_),
            ..
        })
    );
    let of = if is_map {
        of_value(input, 0, trust)?
    } else {
        at_depth(input, 0, trust)?
    };

    Ok(match of {
        Some(Type::Struct(fields)) => fields,
        other => Vec::from_iter(other.map(|of| Field::optional(name, of))),
    })
}

/// `None` for a null without a schema.
pub(super) fn of(input: Input<'_>) -> Result<Option<Type>, Error> {
    at_depth(input, 0, Trust::Schema)
}

fn at_depth(input: Input<'_>, depth: usize, trust: Trust) -> Result<Option<Type>, Error> {
    let is_trusted = |schema: &&data::Schema| {
        trust == Trust::Schema || (schema.kind().is_primitive() && !input.is_null())
    };
    match input.schema().filter(is_trusted) {
        Some(schema) => of_schema(schema, depth).map(Some),
        None => of_value(input, depth, trust),
    }
}

fn too_large() -> Error {
    Error::data(format!(
        "the record has more than {DEPTH_MAX} levels or {FIELDS_MAX} fields"
    ))
}

fn of_schema(schema: &data::Schema, depth: usize) -> Result<Type, Error> {
    // `logical::read` knows those of Debezium's types whose values need converting. With a null it only tells the
    // type.
    if let Ok(Some(logical)) = logical::read(Typed {
        schema: Some(schema),
        value: &Value::Null,
    }) {
        // Iceberg's version 2 has no type for nanoseconds, and their text is exact.
        return Ok(primitive(if logical.form == Form::Nanos {
            Kind::Text
        } else {
            logical.kind
        })
        .into());
    }

    // This bounds the depth. An array or a map without a schema for its parts gets the same error.
    let inner = |schema: Option<&data::Schema>| {
        if depth >= DEPTH_MAX {
            return Err(too_large());
        }
        of_schema(schema.ok_or_else(too_large)?, depth + 1)
    };
    // The Avro converter gives this parameter to the bytes of a `fixed`.
    let fixed = schema
        .parameters()
        .get("connect.fixed.size")
        .and_then(|size| format!("fixed[{size}]").parse().ok());

    Ok(match (schema.kind(), Kind::of_schema(schema)) {
        (data::Type::Array, _) => Type::list(inner(schema.value_schema())?),
        (data::Type::Map, _) => {
            Type::map(inner(schema.key_schema())?, inner(schema.value_schema())?)
        }
        (data::Type::Struct, _) => {
            let fields = schema.fields().iter().map(|field| {
                let aliases = schema.parameters().get(&format!("{ALIASES}{}", field.name));
                let aliases = aliases
                    .into_iter()
                    .flat_map(|all| all.split(','))
                    .map(str::to_owned)
                    .collect();
                Ok(Field {
                    aliases,
                    ..Field::optional(&field.name, inner(Some(&field.schema))?)
                })
            });
            Type::Struct(fields.collect::<Result<_, Error>>()?)
        }
        (_, Kind::Bytes) => fixed.unwrap_or(Primitive::Binary).into(),
        (_, Kind::Timestamp)
            if schema
                .parameters()
                .contains_key(klamm_columns::types::IN_UTC) =>
        {
            Primitive::Timestamptz.into()
        }
        (_, kind) => primitive(kind).into(),
    })
}

pub(crate) fn primitive(kind: Kind) -> Primitive {
    match kind {
        Kind::Boolean => Primitive::Boolean,
        Kind::Int16 | Kind::Int32 => Primitive::Int,
        Kind::Int64 => Primitive::Long,
        Kind::Float32 => Primitive::Float,
        Kind::Float64 => Primitive::Double,
        Kind::Text | Kind::Numeric | Kind::Json => Primitive::String,
        Kind::Bytes => Primitive::Binary,
        Kind::Decimal { precision, scale } => Primitive::decimal(
            precision.map_or(PRECISION_MAX, |digits| digits as u32),
            scale as u32,
        )
        .unwrap_or(Primitive::String),
        Kind::Uuid => Primitive::Uuid,
        Kind::Date => Primitive::Date,
        Kind::Time => Primitive::Time,
        Kind::Timestamp => Primitive::Timestamp,
        Kind::Instant => Primitive::Timestamptz,
    }
}

/// Returns the kind of a type that the planner may widen.
pub(crate) fn kind(of: Primitive) -> Option<Kind> {
    Some(match of {
        Primitive::Int => Kind::Int32,
        Primitive::Long => Kind::Int64,
        Primitive::Float => Kind::Float32,
        Primitive::Double => Kind::Float64,
        Primitive::Decimal { precision, scale } => {
            Kind::decimal(Some(precision as i32), scale as i32)
        }
        Primitive::String => Kind::Text,
        Primitive::Uuid => Kind::Uuid,
        _ => return None,
    })
}

/// Infers a type without a schema. `None` for a null.
fn of_value(input: Input<'_>, depth: usize, trust: Trust) -> Result<Option<Type>, Error> {
    let mut fields = Vec::new();
    let mut add = |name: &str, value| {
        if depth >= DEPTH_MAX || fields.len() >= FIELDS_MAX {
            return Err(too_large());
        }
        evolve::unite(
            &mut fields,
            Vec::from_iter(at_depth(value, depth + 1, trust)?.map(|of| Field::optional(name, of))),
        );
        Ok(())
    };

    // All items of an array are added under one name, so `unite` merges their types into that of one field.
    if let Some(added) = input.items(|item| add("element", item)) {
        return added.map(|()| {
            Some(Type::list(
                fields
                    .pop()
                    .map_or(Type::Struct(Vec::new()), |element| element.of),
            ))
        });
    }

    let member = |name: Input<'_>, value| match name.scalar() {
        Scalar::Text(name) => add(name, value),
        _ => Err(Error::data(
            "a map whose keys are not strings needs a schema",
        )),
    };
    if let Some(added) = input.members(member) {
        return added.map(|()| Some(Type::Struct(fields)));
    }

    Ok(match (input, input.scalar()) {
        (Input::Typed(typed), _) => Kind::of_value(typed.value).map(primitive),
        (_, Scalar::Boolean(_)) => Some(Primitive::Boolean),
        (_, Scalar::Text(_)) => Some(Primitive::String),
        (_, Scalar::Digits(digits)) => Some(of_digits(digits)),
        _ => None,
    }
    .map(Type::from))
}

fn of_digits(digits: &str) -> Primitive {
    let is_whole = !digits.contains(['.', 'e', 'E']);
    let scale = || u32::try_from(Digits::parse(digits)?.scale().max(0)).ok();
    if digits.parse::<i64>().is_ok() {
        Primitive::Long
    } else if !is_whole && scalar::double(Scalar::Digits(digits)).is_some() {
        Primitive::Double
    } else {
        scale()
            .and_then(|scale| Primitive::decimal(PRECISION_MAX, scale))
            .unwrap_or(Primitive::Double)
    }
}
