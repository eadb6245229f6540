//! The names and messages that Confluent's registry gives to incompatible changes of a JSON Schema.

use crate::languages::Check;

/// The faults that `compatibilityPolicy: LENIENT` allows.
pub(super) const LENIENTLY_ALLOWED: [&str; 9] = [
    "ADDITIONAL_PROPERTIES_NARROWED",
    "ADDITIONAL_PROPERTIES_REMOVED",
    "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
    "UNEVALUATED_PROPERTIES_NARROWED",
    "UNEVALUATED_PROPERTIES_REMOVED",
];

/// Returns the message for a fault. The end of its name decides the sentence; the unmatched quote is
/// Confluent's. `reader` and `writer` are the words `new` and `old`, by the direction of the check.
pub(super) fn message(name: &str, path: &str, Check { reader, writer, .. }: Check) -> String {
    let at = format!("at path '#{}'", if path.is_empty() { "/" } else { path });
    let ours = format!("the {reader} schema");
    let theirs = format!("the {writer} schema");
    let missing = format!("{at} which is missing in {theirs}");
    let uncovered = "and is not covered by its partially open content model";

    let description = match (name, name.rsplit('_').next().unwrap_or(name)) {
        ("SCHEMA_ADDED", _) => String::new(),
        ("PATTERN_CHANGED" | "MULTIPLE_OF_CHANGED" | "DEPENDENCY_ARRAY_CHANGED", _) => {
            format!("The value {at} is different between the {reader} and {writer} schema")
        }
        ("TYPE_NARROWED", _) | (_, "CHANGED") => {
            format!("A type {at} is different between {ours} and {theirs}")
        }
        (_, "ADDED" | "REMOVED") => {
            format!("The keyword {at} in {ours} is not present in {theirs}")
        }
        (_, "INCREASED" | "EXPANDED") => {
            format!("The value {at} in {ours} is more than its value in {theirs}")
        }
        (_, "DECREASED") => format!("The value {at} in {ours} is less than its value in {theirs}"),
        (_, "NARROWED") => {
            format!("An array or combined type {at} has fewer elements in {ours} than {theirs}")
        }
        (_, "EXTENDED") => {
            format!("An array or combined type {at} has more elements in {ours} than {theirs}")
        }
        _ if name.contains("TO_OPEN") => {
            format!(
                "The {reader} schema has an open content model and has a property or item {missing}"
            )
        }
        _ if name.contains("TO_UNOPEN") => {
            format!(
                "The {reader} schema has an unopen content model and has a required property {missing}"
            )
        }
        _ if name.contains("FROM_CLOSED") => format!(
            "The {reader} has a closed content model and is missing a property or item present {at} in {theirs}"
        ),
        _ if name.contains("REMOVED") => {
            format!(
                "A property or item is missing in {ours} but present {at} in {theirs} {uncovered}"
            )
        }
        _ => format!("The {reader} schema has a property or item {missing} {uncovered}"),
    };
    format!("{{errorType:\"{name}\", description:\"{description}'}}")
}
