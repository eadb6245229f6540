//! The differences between two schemas, by their fields.
//!
//! Schemas that are not the same always have a difference: if no part is found to differ, their whole texts are one.

use std::collections::BTreeSet;

use klamm_registry::{Schema, SchemaType};
use serde_json::{Map, Value, json};

/// One part that was added, removed or changed.
#[derive(Debug, PartialEq)]
pub(super) struct Difference {
    /// The names that lead to the part, joined by dots.
    pub(super) path: String,
    pub(super) old: Option<String>,
    pub(super) new: Option<String>,
}

pub(super) fn between(old: &Schema, new: &Schema) -> Vec<Difference> {
    let mut found = Vec::new();
    // Schemas in different languages, and texts that are no JSON, have no parts to compare.
    match (old.text.parse::<Value>(), new.text.parse::<Value>()) {
        _ if old.schema_type != new.schema_type => {}
        _ if old.schema_type == SchemaType::Protobuf => {
            of_protobuf(&old.text, &new.text, &mut found)
        }
        (Ok(old), Ok(new)) => of_json("", Some(&old), Some(&new), &mut found),
        _ => {}
    }
    if found.is_empty() && old.text != new.text {
        found.push(Difference {
            path: "text".to_owned(),
            old: Some(old.text.clone()),
            new: Some(new.text.clone()),
        });
    }

    let beside_text = |schema: &Schema| {
        json!({
            "language": schema.schema_type,
            "references": schema.references,
            "metadata": schema.metadata,
            "rules": schema.rule_set,
        })
    };
    of_json(
        "",
        Some(&beside_text(old)),
        Some(&beside_text(new)),
        &mut found,
    );
    found
}

/// Adds the differences at and below `path`, which is empty at the root. `None` stands for a missing member.
fn of_json(path: &str, old: Option<&Value>, new: Option<&Value>, found: &mut Vec<Difference>) {
    if old == new {
        return;
    }
    // Only two objects, or two lists of named items, are compared by their members. Anything else differs as a whole.
    let is_same_kind = old.map(Value::is_array) == new.map(Value::is_array);
    let members_of = |value: Option<&Value>| {
        if is_same_kind {
            value.and_then(members)
        } else {
            None
        }
    };
    let (Some(before), Some(after)) = (members_of(old), members_of(new)) else {
        found.push(Difference {
            path: if path.is_empty() { "schema" } else { path }.to_owned(),
            old: old.map(Value::to_string),
            new: new.map(Value::to_string),
        });
        return;
    };

    let added = after.keys().filter(|name| !before.contains_key(*name));
    for name in before.keys().chain(added) {
        let below = if path.is_empty() {
            name.clone()
        } else {
            format!("{path}.{name}")
        };
        of_json(&below, before.get(name), after.get(name), found);
    }

    // The order of Avro's fields decides how a record is written.
    let order = |own: &Map<String, Value>, other: &Map<String, Value>| {
        let shared = own.keys().filter(|name| other.contains_key(*name));
        Vec::from_iter(shared.map(String::as_str)).join(", ")
    };
    if old.is_some_and(Value::is_array) && order(&before, &after) != order(&after, &before) {
        found.push(Difference {
            path: format!("{path} (order)"),
            old: Some(order(&before, &after)),
            new: Some(order(&after, &before)),
        });
    }
}

/// Returns the members of an object, or the items of a list by their names, as Avro's fields and unions have them.
fn members(value: &Value) -> Option<Map<String, Value>> {
    let Value::Array(items) = value else {
        return value.as_object().cloned();
    };
    let named = |item: &Value| {
        let name = item
            .as_str()
            .or(item["name"].as_str())
            .or(item["type"].as_str())?;
        Some((name.to_owned(), item.clone()))
    };

    // A list of plain names, such as an enum's symbols, reads better as a whole.
    let by_name: Map<String, Value> = items.iter().map(named).collect::<Option<_>>()?;
    let is_usable = by_name.len() == items.len() && !items.iter().all(Value::is_string);
    is_usable.then_some(by_name)
}

fn of_protobuf(old: &str, new: &str, found: &mut Vec<Difference>) {
    let before = statements(old);
    let after = statements(new);
    let only_in = |own: &[(String, String)], other: &[(String, String)]| {
        let other = BTreeSet::from_iter(other);
        Vec::from_iter(
            own.iter()
                .filter(|statement| !other.contains(statement))
                .cloned(),
        )
    };

    found.extend(
        only_in(&before, &after)
            .into_iter()
            .map(|(path, text)| Difference {
                path,
                old: Some(text),
                new: None,
            }),
    );
    found.extend(
        only_in(&after, &before)
            .into_iter()
            .map(|(path, text)| Difference {
                path,
                old: None,
                new: Some(text),
            }),
    );
    // The sort is stable, so each block lists its removed statements before its added ones.
    found.sort_by(|one, other| one.path.cmp(&other.path));
}

/// Returns each line of a file as a registry keeps it, with the names of the blocks around it.
fn statements(text: &str) -> Vec<(String, String)> {
    let mut blocks = Vec::new();
    let mut statements = Vec::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if line.starts_with('}') {
            blocks.pop();
            continue;
        }

        let path = if blocks.is_empty() {
            "file".to_owned()
        } else {
            blocks.join(".")
        };
        statements.push((path, line.trim_end_matches([' ', '{']).to_owned()));
        if line.ends_with('{') {
            blocks.push(line.split(' ').nth(1).unwrap_or(line));
        }
    }
    statements
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(language: &SchemaType, old: &str, new: &str) -> Vec<String> {
        let [old, new] = [old, new].map(|text| Schema::new(language.clone(), text));
        let line = |Difference { path, old, new }| {
            format!(
                "{path}: {} > {}",
                old.unwrap_or_default(),
                new.unwrap_or_default()
            )
        };
        between(&old, &new).into_iter().map(line).collect()
    }

    #[test]
    fn fields_are_compared_by_name_and_by_order() {
        let old = r#"{"fields":[{"name":"a","type":"int"},{"name":"b","type":["null","int"]},{"name":"c","type":"int"}]}"#;
        let new = r#"{"fields":[{"name":"b","type":["int","null"]},{"name":"a","type":"long"},{"name":"d","type":"int"}]}"#;
        assert_eq!(
            lines(&SchemaType::Avro, old, new),
            [
                r#"fields.a.type: "int" > "long""#,
                r#"fields.b.type: ["null","int"] > ["int","null"]"#,
                r#"fields.c: {"name":"c","type":"int"} > "#,
                r#"fields.d:  > {"name":"d","type":"int"}"#,
                "fields (order): a, b > b, a",
            ]
        );
        assert_eq!(lines(&SchemaType::Avro, old, old), [""; 0]);
    }

    #[test]
    fn a_field_of_protobuf_is_named_with_its_message() {
        let old = "message A {\n  int32 x = 1;\n\n  message B {\n    int32 x = 1;\n  }\n}\n";
        let new = old.replace("    int32", "    int64");
        assert_eq!(
            lines(&SchemaType::Protobuf, old, &new),
            ["A.B: int32 x = 1; > ", "A.B:  > int64 x = 1;"]
        );
    }

    #[test]
    fn a_difference_that_has_no_part_is_still_one() {
        let [old, new] =
            ["1", "2"].map(|last| format!(r#"{{"maximum":0.1000000000000000000000{last}}}"#));
        assert_eq!(
            lines(&SchemaType::Json, &old, &new),
            [format!("text: {old} > {new}")]
        );
    }
}
