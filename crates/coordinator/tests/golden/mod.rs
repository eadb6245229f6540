//! Tables of what Apache Kafka's own classes decide, decided again here.
//!
//! `tables/KIND/NAME.jsonl` has one case a line. `GOLDEN_DIR` names another folder to read instead of
//! `tables`.

mod assignors;
mod regex;
mod share;
mod tasks;

use std::path::{Path, PathBuf};

use serde_json::Value;

fn folder() -> PathBuf {
    let own = || Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/tables");
    std::env::var_os("GOLDEN_DIR").map_or_else(own, PathBuf::from)
}

/// The lines of a table.
fn rows(table: &str) -> Vec<Value> {
    let text = std::fs::read_to_string(folder().join(table)).expect("a table");
    let rows: Vec<Value> = text
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    assert!(!rows.is_empty(), "{table} is empty");
    rows
}
