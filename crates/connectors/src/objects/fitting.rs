//! Fits a Parquet file's values into the columns of its topic's earlier files.
//!
//! Readers such as DuckDB take the types of the first file, and round the values of later ones to
//! them. So a column only grows to a type from which no reader rounds. A value that it cannot hold
//! exactly goes to a column beside it, whose name ends in the value's type.
//!
//! Such a value is said to spill. A shape is the type of a column or of a whole row: `known` is that of the earlier
//! files, and `own` that of the draft, the file that is about to be written.

use klamm_columns::plan::{self, Retyping};
use klamm_connect_api::data::{Decimal, Value};

use super::format::Draft;
use super::shape::{PRECISION, Shape};
use crate::types::Kind;

/// Changes a draft until `known`, which may grow, admits it. Returns the paths of the columns that
/// have got the values of others.
pub(super) fn fit(known: &mut Shape, draft: &mut Draft) -> Vec<String> {
    let mut spills = Vec::new();
    let values = draft.values.iter_mut().collect();
    fit_within(known, &mut draft.shape, values, "", &mut spills);
    spills
}

/// Fits the values of one column, by widening `known` or by fitting the fields within them. Returns `false`, and
/// has changed nothing, if the caller has to convert or spill them.
fn fit_within(
    known: &mut Shape,
    own: &mut Shape,
    values: Vec<&mut Value>,
    path: &str,
    spills: &mut Vec<String>,
) -> bool {
    if agrees(known, own) {
        return true;
    }
    match (known, own) {
        (Shape::Struct(known), Shape::Struct(own)) => {
            fit_fields(known, own, values, path, spills);
            true
        }
        (Shape::List(known), Shape::List(own)) => {
            let mut items = Vec::new();
            for value in values {
                if let Value::Array(list) = value {
                    items.extend(list);
                }
            }
            fit_within(known, own, items, path, spills)
        }
        (known, own) => {
            let grows = kind(known).zip(kind(own)).is_some_and(may_grow);
            if grows {
                known.clone_from(own);
            }
            grows
        }
    }
}

/// Fits each field of these structs into its column, and adds the path of each column of spilled values to
/// `spills`.
fn fit_fields(
    known: &mut [(String, Shape)],
    own: &mut Vec<(String, Shape)>,
    rows: Vec<&mut Value>,
    path: &str,
    spills: &mut Vec<String>,
) {
    // A struct's value is a map, or else a null, which needs no fitting.
    let mut rows = Vec::from_iter(rows.into_iter().filter_map(|row| match row {
        Value::Map(row) => Some(row),
        _ => None,
    }));

    // A column for spilled values is added at the end, so it is fitted in its turn.
    let mut at = 0;
    while let Some((name, shape)) = own.get_mut(at) {
        at += 1;
        let earlier = known.iter_mut().find(|(other, _)| other == name);
        // A new field needs no fitting, and neither does one that its column takes as it is.
        let Some((_, column)) = earlier.filter(|(_, column)| !agrees(column, shape)) else {
            continue;
        };

        let name = name.clone();
        let mut values = Vec::from_iter(
            rows.iter_mut()
                .map(|row| row.remove(&name).unwrap_or(Value::Null)),
        );
        let inner = format!("{path}.{name}");
        if fit_within(column, shape, values.iter_mut().collect(), &inner, spills) {
            for (row, value) in rows.iter_mut().zip(values) {
                row.insert(name.as_str(), value);
            }
            continue;
        }

        // The field takes the column's type. Each value is converted to it if that is exact, and spills otherwise.
        let misfit = std::mem::replace(shape, column.clone());
        let mut beside = format!("{name}__{}", label(&misfit));
        while own.iter().any(|(other, _)| *other == beside) {
            beside.push('_');
        }

        let mut has_spilled = false;
        for (row, value) in rows.iter_mut().zip(values) {
            match converted(column, &misfit, &value) {
                Some(exact) => row.insert(name.as_str(), exact),
                None => {
                    has_spilled = true;
                    row.insert(beside.as_str(), value)
                }
            };
        }
        if has_spilled {
            spills.push(format!("{path}.{beside}"));
            own.push((beside, misfit));
        }
    }
}

/// Whether a column takes the values of a shape without a change of its type.
fn agrees(known: &Shape, own: &Shape) -> bool {
    match (known, own) {
        (Shape::Scalar(Kind::Int64), Shape::Scalar(Kind::Float64)) => false,
        (Shape::List(known), Shape::List(own)) => agrees(known, own),
        (Shape::Struct(known), Shape::Struct(own)) => own.iter().all(|(name, own)| {
            let earlier = known.iter().find(|(other, _)| other == name);
            earlier.is_none_or(|(_, known)| agrees(known, own))
        }),
        _ => known.admits(own),
    }
}

/// With more digits before the point, a reader of the old type fails and does not round.
fn may_grow((column, field): (Kind, Kind)) -> bool {
    let keeps_fraction = match (column, field) {
        (Kind::Decimal { scale, .. }, Kind::Decimal { scale: other, .. }) => scale == other,
        (_, other) => matches!(other, Kind::Int32 | Kind::Int64),
    };
    keeps_fraction && plan::retyping(column, field) == Retyping::Widen
}

/// Returns a stored value of the shape `own` as one of the column, if that holds it exactly.
fn converted(column: &Shape, own: &Shape, value: &Value) -> Option<Value> {
    match (column, own, value) {
        (_, _, Value::Null) => return Some(Value::Null),
        (Shape::List(column), Shape::List(own), Value::Array(items)) => {
            let items = items.iter().map(|item| converted(column, own, item));
            return items.collect::<Option<_>>().map(Value::Array);
        }
        _ => {}
    }

    // Only texts and numbers are converted, a number by way of its digits.
    let (column, field) = kind(column).zip(kind(own))?;
    let is_text = |kind| matches!(kind, Kind::Text | Kind::Numeric | Kind::Json | Kind::Uuid);
    let text = match (field, value) {
        _ if is_text(field) => return is_text(column).then(|| value.clone()),
        (Kind::Decimal { scale, .. }, _) => {
            Decimal::from_bytes(value.as_bytes()?, scale).to_plain_string()
        }
        (Kind::Float32, Value::Float32(number)) => number.to_string(),
        (Kind::Float64, Value::Float64(number)) => number.to_string(),
        // A field of doubles may have integers among its values.
        (Kind::Int16 | Kind::Int32 | Kind::Int64 | Kind::Float64, _) => value.as_i64()?.to_string(),
        _ => return None,
    };

    match column {
        _ if is_text(column) => Some(text.into()),
        // The files store both kinds in 32 bits.
        Kind::Int16 | Kind::Int32 => text.parse().ok().map(Value::Int32),
        Kind::Int64 => text.parse().ok().map(Value::Int64),
        Kind::Float32 if plan::holds(column, field, &text) => text.parse().ok().map(Value::Float32),
        Kind::Float64 => {
            let number: f64 = text.parse().ok()?;
            // Digits that print alike may still be an integer between two doubles.
            let is_exact = match value.as_i64() {
                Some(whole) => number as i128 == i128::from(whole),
                None => number.to_string() == text,
            };
            is_exact.then_some(Value::Float64(number))
        }
        Kind::Decimal { precision, scale } => {
            // A decimal without a precision has `PRECISION` digits in the file.
            let bounded = Kind::decimal(precision.or(Some(PRECISION)), scale);
            let number = text.parse::<Decimal>().ok()?.with_scale(scale)?;
            plan::holds(bounded, field, &text).then(|| number.to_bytes().into())
        }
        _ => None,
    }
}

fn kind(shape: &Shape) -> Option<Kind> {
    match shape {
        Shape::Scalar(kind) => Some(*kind),
        Shape::LargeInteger => Some(Kind::Int64),
        _ => None,
    }
}

/// Returns the end of the name of a column for values of this shape. Users' queries have these names.
fn label(shape: &Shape) -> String {
    let word = match (shape, kind(shape)) {
        (Shape::List(items), _) => return format!("{}_list", label(items)),
        (Shape::Struct(_), _) => "struct",
        (_, Some(Kind::Decimal { scale, .. })) => return format!("decimal_{scale}"),
        (_, Some(Kind::Boolean)) => "boolean",
        (_, Some(Kind::Int16 | Kind::Int32 | Kind::Int64)) => "integer",
        (_, Some(Kind::Float32)) => "float",
        (_, Some(Kind::Float64)) => "double",
        (_, Some(Kind::Bytes)) => "bytes",
        (_, Some(Kind::Date)) => "date",
        (_, Some(Kind::Time)) => "time",
        (_, Some(Kind::Timestamp)) => "timestamp",
        (_, Some(Kind::Instant)) => "timestamptz",
        (_, Some(Kind::Text | Kind::Numeric | Kind::Json | Kind::Uuid) | None) => "text",
    };
    word.to_owned()
}
