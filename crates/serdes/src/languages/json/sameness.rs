//! Whether two JSON Schemas differ in more than their annotations, as keys must not.

use std::collections::BTreeSet;

use klamm_formats::json::digits::{self, LongAs};
use serde_json::{Map, Value};

use crate::languages::Import;

/// Keywords that say nothing about which values are valid.
const ANNOTATIONS: [&str; 10] = [
    "title",
    "description",
    "doc",
    "$comment",
    "default",
    "examples",
    "deprecated",
    "readOnly",
    "writeOnly",
    "confluent:tags",
];
/// Keywords whose members are named by the schema's author.
const NAMING: [&str; 6] = [
    "properties",
    "patternProperties",
    "definitions",
    "$defs",
    "dependencies",
    "dependentSchemas",
];
/// Keywords that hold values or names, and no schemas.
const DATA: [&str; 3] = ["enum", "const", "dependentRequired"];

/// Returns a schema under the name `#`, and its references under theirs, all without annotations.
pub(crate) fn documents(text: &str, imports: &[Import]) -> Value {
    let document = |text: &str| {
        // A long number keeps its digits, so that two bounds are equal only if they are.
        let parsed = digits::parse(text.as_bytes(), LongAs::Marked);
        essence(parsed.unwrap_or_else(|_| text.into()))
    };
    let imported = imports
        .iter()
        .map(|import| (import.name.as_str(), document(&import.text)));
    imported.chain([("#", document(text))]).collect()
}

/// Returns the first difference between two results of [`documents`]; `None` if there is none.
pub(crate) fn difference(own: &Value, earlier: &Value) -> Option<String> {
    first_difference(Some(own), Some(earlier), "")
}

fn first_difference(own: Option<&Value>, earlier: Option<&Value>, path: &str) -> Option<String> {
    if let (Some(Value::Object(own)), Some(Value::Object(earlier))) = (own, earlier) {
        let names: BTreeSet<_> = own.keys().chain(earlier.keys()).collect();
        return names.into_iter().find_map(|name| {
            first_difference(own.get(name), earlier.get(name), &format!("{path}/{name}"))
        });
    }

    let shown = |part: Option<&Value>| {
        part.map_or("absent".to_owned(), |part| {
            format!("{:.100}", part.to_string())
        })
    };
    let path = path.trim_start_matches('/');
    (own != earlier).then(|| format!("{path} was {}, and is now {}", shown(earlier), shown(own)))
}

fn essence(schema: Value) -> Value {
    match schema {
        Value::Array(schemas) => schemas.into_iter().map(essence).collect(),
        Value::Object(keywords) => keywords
            .into_iter()
            .filter(|(name, _)| !ANNOTATIONS.contains(&name.as_str()) && !name.starts_with("x-"))
            .map(|(name, value)| {
                let kept = keyword_essence(&name, value);
                (name, kept)
            })
            .collect::<Map<_, _>>()
            .into(),
        other => other,
    }
}

fn keyword_essence(keyword: &str, value: Value) -> Value {
    match value {
        Value::Object(named) if NAMING.contains(&keyword) => named
            .into_iter()
            .map(|(name, schema)| (name, essence(schema)))
            .collect(),
        Value::Array(mut names) if matches!(keyword, "required" | "type") => {
            names.sort_by_key(Value::to_string);
            names.into()
        }
        data if DATA.contains(&keyword) => data,
        schema => essence(schema),
    }
}
