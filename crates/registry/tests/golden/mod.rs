//! The registry against recordings of Confluent's; `data/README.md` has their format, and `GOLDEN_DIR` names
//! another folder of them.
//!
//! `bad_input`, `meanings`, `values` and `versions` test what no recording covers.

mod bad_input;
mod decisions;
mod frames;
mod meanings;
mod memory;
mod node;
mod rest;
mod values;
mod versions;

use std::path::{Path, PathBuf};

use serde_json::Value;

/// Returns the lines of a file, or of all files in a folder.
fn recorded(name: &str) -> Vec<Value> {
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/data");
    let path = std::env::var_os("GOLDEN_DIR")
        .map_or(own, PathBuf::from)
        .join(name);
    let mut files = path.read_dir().map_or(vec![path], |entries| {
        entries.map(|entry| entry.unwrap().path()).collect()
    });
    files.retain(|file| {
        file.extension()
            .is_some_and(|extension| extension == "jsonl")
    });
    files.sort();
    let texts: Vec<_> = files
        .iter()
        .map(|file| std::fs::read_to_string(file).unwrap())
        .collect();
    let lines: Vec<_> = texts
        .iter()
        .flat_map(|text| text.lines())
        .map(|line| line.parse().unwrap())
        .collect();
    assert!(!lines.is_empty(), "{name} has no recordings");
    lines
}

fn items(json: &Value) -> &[Value] {
    json.as_array().map_or(&[], Vec::as_slice)
}

fn text(json: &Value) -> &str {
    json.as_str().unwrap_or_default()
}

/// Collects all differences, so that one run shows them all.
#[derive(Default)]
struct Differences(Vec<String>);

impl Differences {
    fn check(&mut self, case: &str, ours: &Value, theirs: &Value) {
        if !agrees(ours, theirs) {
            self.0
                .push(format!("{case}\n  ours:   {ours}\n  theirs: {theirs}"));
        }
    }

    fn assert_none(self) {
        assert!(
            self.0.is_empty(),
            "{} differences:\n{}",
            self.0.len(),
            self.0.join("\n")
        );
    }
}

fn agrees(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (_, Value::Object(_)) if matches!(theirs["error_code"].as_i64(), Some(400 | 42201)) => {
            ours["error_code"] == theirs["error_code"]
        }
        (Value::Object(ours), Value::Object(theirs)) => {
            ours.len() == theirs.len()
                && ours
                    .iter()
                    .all(|(name, ours)| theirs.get(name).is_some_and(|it| agrees(ours, it)))
        }
        (Value::Array(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len() && ours.iter().zip(theirs).all(|(a, b)| agrees(a, b))
        }
        (Value::Number(_), _) if theirs == "<ts>" => true,
        // A verbose check has the text of error 42201 among its messages.
        (Value::String(ours), Value::String(theirs)) if theirs.starts_with("Invalid schema") => {
            ours.starts_with("Invalid schema")
        }
        (Value::String(ours), Value::String(theirs)) => {
            let placeholders = [
                "<uuid>",
                "<cluster>",
                "<group>",
                "<version>",
                "<commit>",
                "<html>",
            ];
            let around = placeholders.iter().find_map(|any| theirs.split_once(any));
            around.map_or(ours == theirs, |(before, after)| {
                ours.starts_with(before) && ours.ends_with(after)
            })
        }
        _ => ours == theirs,
    }
}
