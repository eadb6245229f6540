//! Recordings of MirrorMaker 2, and mirrors between brokers in this process.
//!
//! `GOLDEN_DIR` names another folder of recordings in the same format.

mod cluster;
mod files;
mod live;
mod promises;
mod vectors;

use std::fs;
use std::path::{Path, PathBuf};

use klamm_connect::config::Settings;
use klamm_mirror::OffsetPair;
use serde_json::Value;

/// Returns the lines of a recording. One that `GOLDEN_DIR` lacks is taken from the repository.
fn lines(name: &str) -> Vec<Value> {
    let mut folders = Vec::new();
    if let Some(given) = std::env::var_os("GOLDEN_DIR").map(PathBuf::from) {
        assert!(given.is_dir(), "GOLDEN_DIR is no folder");
        folders.extend(["connect/mm2", "mm2", ""].map(|below| given.join(below)));
    }
    folders.push(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/data"));
    let text = folders
        .iter()
        .find_map(|it| fs::read_to_string(it.join(format!("{name}.jsonl"))).ok())
        .unwrap();
    text.lines()
        .filter(|line| !line.is_empty())
        .map(|line| line.parse().unwrap())
        .collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn number(value: &Value) -> i64 {
    value.as_i64().unwrap()
}

fn hex(value: &Value) -> Vec<u8> {
    (0..text(value).len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text(value)[at..at + 2], 16).unwrap())
        .collect()
}

fn offsets(means: &Value) -> OffsetPair {
    OffsetPair {
        upstream: number(&means["upstream_offset"]),
        downstream: number(&means["offset"]),
    }
}

/// Reads `name=value` pairs between blanks.
fn settings(pairs: &str) -> Settings {
    pairs
        .split_whitespace()
        .map(|pair| pair.split_once('=').unwrap())
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}
