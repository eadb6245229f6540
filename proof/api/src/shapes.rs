//! Types to which nothing may be added, each as one line with all its parts.
//!
//! A new variant breaks a full `match`, a new field a literal, and a new required item every implementation
//! of a trait. Each of these changes the line, and `#[non_exhaustive]` or a private field takes it away.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::Result;

/// Returns the lines for a file of rustdoc's JSON.
pub(crate) fn list(json: &Path) -> Result<BTreeSet<String>> {
    let docs: Value = serde_json::from_slice(&fs::read(json)?)?;
    Ok(shapes(&docs["index"]))
}

fn shapes(index: &Value) -> BTreeSet<String> {
    let items = index
        .as_object()
        .into_iter()
        .flat_map(|items| items.values());
    items
        .filter(|item| item["crate_id"] == 0)
        .filter_map(|item| shape(index, item))
        .collect()
}

fn shape(index: &Value, item: &Value) -> Option<String> {
    if item["attrs"]
        .as_array()?
        .iter()
        .any(|attribute| attribute == "non_exhaustive")
    {
        return None;
    }
    let (kind, inner) = item["inner"].as_object()?.iter().next()?;
    let members = |ids: &Value| -> Option<Vec<&Value>> {
        ids.as_array()?
            .iter()
            .map(|id| index.get(id.to_string()))
            .collect()
    };
    let parts = match kind.as_str() {
        "enum" if inner["has_stripped_variants"] == false => members(&inner["variants"])?,
        "trait" => members(&inner["items"])?
            .into_iter()
            .filter(|it| is_required(it))
            .collect(),
        "struct" | "variant" => {
            let (_, fields) = inner["kind"].as_object()?.iter().next()?;
            // The private field of a tuple has no id.
            members(if fields["has_stripped_fields"] == false {
                &fields["fields"]
            } else {
                fields
            })?
        }
        _ => return None,
    };
    let mut names: Vec<&str> = parts
        .iter()
        .filter_map(|part| part["name"].as_str())
        .collect();
    names.sort_unstable();
    Some(format!(
        "whole {kind} {}: [{}]",
        item["name"].as_str()?,
        names.join(", ")
    ))
}

fn is_required(item: &Value) -> bool {
    let inner = &item["inner"];
    let lacks = |kind: &str, default: &str| inner.get(kind).is_some_and(|it| it[default].is_null());
    inner["function"]["has_body"] == false
        || lacks("assoc_type", "type")
        || lacks("assoc_const", "value")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_new_field_changes_the_line_and_a_private_one_takes_it_away() {
        let lines = |fields: Value, is_stripped: bool, attrs: Value| {
            let kind = json!({"plain": {"fields": fields, "has_stripped_fields": is_stripped}});
            let config = json!({"crate_id": 0, "name": "C", "attrs": attrs, "inner": {"struct": {"kind": kind}}});
            Vec::from_iter(shapes(
                &json!({"1": config, "2": {"name": "a"}, "3": {"name": "b"}}),
            ))
        };
        assert_eq!(lines(json!([2]), false, json!([])), ["whole struct C: [a]"]);
        assert_eq!(
            lines(json!([2, 3]), false, json!([])),
            ["whole struct C: [a, b]"]
        );
        assert!(lines(json!([2]), true, json!([])).is_empty());
        assert!(lines(json!([2]), false, json!(["non_exhaustive"])).is_empty());
    }
}
