//! Decisions that Apache Kafka's own classes made, one case a line. Where a later
//! Kafka has fixed a bug of 4.4.0 (`docs/reference/kafka-fixes.md`), the case was edited to the fixed result.
//!
//! With `GOLDEN_DIR` set, the tables are read from another folder of the same format.

mod acl;
mod oauthbearer;
mod quota;
mod scram;
mod ssl_principal;

use std::fmt::Debug;
use std::path::PathBuf;

use serde_json::Value;

/// The cases of one table.
fn cases(table: &str) -> Vec<Value> {
    let folder = std::env::var_os("GOLDEN_DIR").map_or_else(
        || PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden"),
        PathBuf::from,
    );
    let path = folder.join(table);
    let text = std::fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let cases: Vec<Value> = text
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert!(!cases.is_empty(), "{table} has no cases");
    cases
}

/// Compares all cases before it fails, so that one run shows every difference.
fn compare<T: PartialEq + Debug>(results: impl IntoIterator<Item = (String, T, T)>) {
    let wrong: Vec<_> = results
        .into_iter()
        .filter(|(_, ours, kafkas)| ours != kafkas)
        .map(|(case, ours, kafkas)| format!("{case}\n  ours:   {ours:?}\n  Kafka's: {kafkas:?}"))
        .collect();
    assert!(
        wrong.is_empty(),
        "{} cases differ:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

fn text<'a>(case: &'a Value, field: &str) -> &'a str {
    case[field]
        .as_str()
        .unwrap_or_else(|| panic!("{field} is missing in {case}"))
}

fn base64(case: &Value, field: &str) -> Vec<u8> {
    use base64::Engine;
    base64::engine::general_purpose::STANDARD
        .decode(text(case, field))
        .unwrap()
}
