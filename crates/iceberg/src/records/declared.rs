//! Parses the settings `columns` and `partition.by`.

use klamm_connect_api::Error;

use super::names::folded;
use crate::format::partition::{Spec, SpecField, Transform};
use crate::format::schema::{Field, Schema, Type};
use crate::limits::DEPTH_MAX;

/// Iceberg numbers the fields of partition specs from here.
const FIRST_PARTITION_FIELD_ID: i32 = 1000;

/// Parses a list such as `id long, tags list<string>, address struct<city: string>`.
pub(crate) fn columns(text: &str) -> Result<Vec<Field>, Error> {
    fields(text, 0).map_err(|reason| Error::config(format!("columns is not valid: {reason}")))
}

fn fields(text: &str, depth: usize) -> Result<Vec<Field>, String> {
    let mut fields: Vec<Field> = Vec::new();
    for item in items(text) {
        let split = item
            .strip_prefix('`')
            .map_or(item.split_once([' ', '\t', '\n', ':']), |rest| {
                rest.split_once('`')
            });
        let (name, of) = split.ok_or_else(|| format!("'{item}' is not a name and a type"))?;
        if name.is_empty()
            || fields
                .iter()
                .any(|field| field.name.eq_ignore_ascii_case(name))
        {
            return Err(format!("the name '{name}' is empty or duplicated"));
        }
        fields.push(Field::optional(
            name,
            parse_type(of.trim().trim_start_matches(':').trim(), depth + 1)?,
        ));
    }
    Ok(fields)
}

fn parse_type(text: &str, depth: usize) -> Result<Type, String> {
    let Some((kind, inner)) = text.strip_suffix('>').and_then(|rest| rest.split_once('<')) else {
        return text.to_lowercase().parse().map(Type::Primitive);
    };
    match (kind.trim().to_lowercase().as_str(), &items(inner)[..]) {
        _ if depth > DEPTH_MAX => Err(format!("a type has more than {DEPTH_MAX} levels")),
        ("list" | "array", [element]) => Ok(Type::list(parse_type(element, depth + 1)?)),
        ("map", [key, value]) => Ok(Type::map(
            parse_type(key, depth + 1)?,
            parse_type(value, depth + 1)?,
        )),
        ("struct", [_, ..]) => fields(inner, depth).map(Type::Struct),
        _ => Err(format!(
            "{text} is not list<T>, map<K, V> or struct<NAME: T, ..>"
        )),
    }
}

/// Splits at the commas outside of brackets and backticks.
fn items(text: &str) -> Vec<&str> {
    let mut depth = 0_i64;
    let mut is_quoted = false;
    let items = text.split(|c| {
        is_quoted ^= c == '`';
        depth +=
            i64::from(!is_quoted && "<([".contains(c)) - i64::from(!is_quoted && ">)]".contains(c));
        c == ',' && depth == 0 && !is_quoted
    });
    items
        .map(str::trim)
        .filter(|item| !item.is_empty())
        .collect()
}

/// Parses a list such as `region, day(placed), bucket(16, id)`. A number may also stand after its column.
pub(crate) fn partitioning(text: &str) -> Result<Vec<(String, Transform)>, Error> {
    let parse = |item: &str| {
        let Some((name, arguments)) = item.strip_suffix(')').and_then(|rest| rest.split_once('('))
        else {
            return (!item.contains(['(', ')'])).then(|| (item.to_owned(), Transform::Identity));
        };

        let name = name.trim().to_lowercase();
        let (column, transform) = match items(arguments)[..] {
            [column] => (column, name.trim_end_matches('s').to_owned()),
            [number, column] | [column, number] if number.parse::<u64>().is_ok() => {
                (column, format!("{name}[{number}]"))
            }
            _ => return None,
        };
        Some((column.to_owned(), Transform::try_from(transform).ok()?))
    };

    let advice =
        "write COLUMN, year(COLUMN), month, day, hour, bucket(N, COLUMN) or truncate(N, COLUMN)";
    let all = items(text).into_iter();
    all.map(|item| {
        parse(item).ok_or_else(|| Error::config(format!("partition.by has '{item}'; {advice}")))
    })
    .collect()
}

/// Returns the spec of a new table.
pub(crate) fn spec(partitioning: &[(String, Transform)], schema: &Schema) -> Result<Spec, Error> {
    // These are the primitive fields outside of lists and maps, named by their paths with dots.
    let scalars = schema.scalars();
    let field_ids = FIRST_PARTITION_FIELD_ID..;
    let fields = field_ids
        .zip(partitioning)
        .map(|(field_id, (column, transform))| {
            let advice = "change partition.by, or declare the column in `columns`";
            let source = scalars.iter().find(|scalar| scalar.name == *column);
            let source = source.ok_or_else(|| {
                Error::halt(format!(
                    "partition.by names {column}, which the records lack; {advice}"
                ))
            })?;
            if !transform.takes(source.of) {
                return Err(Error::halt(format!(
                    "partition.by cannot apply {transform} to {column}, which is a {}; {advice}",
                    source.of
                )));
            }

            // The transform `bucket[16]` of `id` is named `id_bucket_16`.
            let mut name = column.clone();
            if *transform != Transform::Identity {
                name = format!(
                    "{name}_{}",
                    transform.to_string().replace('[', "_").replace(']', "")
                );
                // Engines refuse a table with a column that has the name of a transform's result, in any letter case.
                while schema
                    .all_fields()
                    .iter()
                    .map(|field| &field.name)
                    .chain(scalars.iter().map(|scalar| &scalar.name))
                    .any(|taken| folded(taken) == folded(&name))
                {
                    name.push('_');
                }
            }

            Ok(SpecField {
                source_id: source.id,
                field_id,
                name,
                transform: *transform,
            })
        });

    Ok(Spec {
        spec_id: 0,
        fields: fields.collect::<Result<_, _>>()?,
    })
}
