//! Quotas: which one counts, and how long a client waits.

use klamm_security::quota::{Level, QuotaTable, Rate, TokenBucket, Windows};
use serde_json::Value;

fn level(name: &Value) -> Level {
    match name.as_str() {
        None => Level::Any,
        Some("<default>") => Level::Default,
        Some(name) => Level::Named(name.into()),
    }
}

#[test]
fn precedence() {
    let cases = super::cases("quota/precedence.jsonl");
    let levels = cases[0]["levels"].as_array().unwrap();
    super::compare(cases[1..].iter().map(|case| {
        let mut table = QuotaTable::default();
        for set in case["set"].as_array().unwrap() {
            let index = set.as_u64().unwrap() as usize;
            table.insert(
                level(&levels[index][0]),
                level(&levels[index][1]),
                index as f64,
            );
        }
        let found = table.find("user", "client");
        let shared_by = [found.shared_by.0.to_string(), found.shared_by.1.to_string()];
        let kafkas = serde_json::from_value(case["shared_by"].clone()).unwrap();
        let ours = (found.limit.unwrap_or(-1.0), shared_by);
        (
            case.to_string(),
            ours,
            (case["wins"].as_f64().unwrap(), kafkas),
        )
    }));
}

#[test]
fn throttle_times() {
    let mut results = Vec::new();
    for case in super::cases("quota/throttle.jsonl") {
        let number = |field: &str| case[field].as_f64().unwrap();
        let length_ms = number("window_s") as i64 * 1000;
        let windows = Windows {
            count: number("samples") as u32,
            length_ms,
        };
        let (quota, kind) = (number("quota"), super::text(&case, "kind"));
        let (mut rate, mut bucket) = (Rate::default(), TokenBucket::default());
        for step in case["steps"].as_array().unwrap() {
            let now_ms = number("start_ms") as i64 + step[0].as_i64().unwrap();
            let amount = step[1].as_f64().unwrap();
            let ours = match kind {
                "bandwidth" => (rate.record(amount, quota, windows, now_ms), false),
                "request_percentage" => (
                    rate.record(amount, quota, windows, now_ms).min(length_ms),
                    false,
                ),
                _ if case["strict"] == true => {
                    match bucket.try_take(amount, quota, windows, now_ms) {
                        Ok(()) => (0, false),
                        Err(wait_ms) => (wait_ms, true),
                    }
                }
                _ => (bucket.take(amount, quota, windows, now_ms), false),
            };
            let kafkas = (
                step[2].as_i64().unwrap(),
                step[3].as_bool().unwrap_or(false),
            );
            results.push((format!("{case} at {step}"), ours, kafkas));
        }
    }
    super::compare(results);
}
