//! The JSON files in which Kafka's tools take lists of partitions or topics. An error names the file and the entry.

use std::collections::BTreeMap;
use std::path::Path;

use klamm_client::TopicPartition;
use klamm_text::encoding;
use serde_json::Value;

use crate::terminal::failure::{Context, Failure};

/// Reads a file in any encoding that editors write, and parses it.
pub(crate) fn read<T>(
    file: impl AsRef<Path>,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, Failure> {
    let shown = file.as_ref().display();
    let text = encoding::read_file(file.as_ref()).context(|| format!("cannot read {shown}"))?;
    parse(&text).context(|| format!("{shown} is not a valid plan"))
}

/// Parses `{"partitions": [{"topic": "t", "partition": 0}]}`. `rest` reads an entry's other fields.
pub(crate) fn partitions<T>(
    text: &str,
    mut rest: impl FnMut(&TopicPartition, &Value) -> Result<T, String>,
) -> Result<BTreeMap<TopicPartition, T>, String> {
    let mut partitions = BTreeMap::new();
    for (at, entry) in entries(text, "partitions")?.iter().enumerate() {
        let in_entry = |what: &str| format!("partition entry {at}: {what}");
        let topic = entry["topic"]
            .as_str()
            .ok_or_else(|| in_entry("no \"topic\""))?;
        let index = id(&entry["partition"]).ok_or_else(|| {
            in_entry("no \"partition\" field with a non-negative integer (without quotes)")
        })?;

        let name = TopicPartition::new(topic, index);
        let planned = rest(&name, entry).map_err(|what| in_entry(&what))?;
        if partitions.insert(name.clone(), planned).is_some() {
            return Err(format!("{name} is listed twice"));
        }
    }
    Ok(partitions)
}

/// Parses `{"topics": [{"topic": "t"}]}`.
pub(crate) fn topics(text: &str) -> Result<Vec<String>, String> {
    let mut topics: Vec<String> = Vec::new();
    for (at, entry) in entries(text, "topics")?.iter().enumerate() {
        let topic = entry["topic"]
            .as_str()
            .ok_or_else(|| format!("topic entry {at}: no \"topic\" field"))?;
        if topics.iter().any(|earlier| earlier == topic) {
            return Err(format!("{topic} is listed twice"));
        }
        topics.push(topic.to_owned());
    }
    Ok(topics)
}

/// Returns the number of a partition or a broker.
pub(crate) fn id(value: &Value) -> Option<i32> {
    i32::try_from(value.as_u64()?).ok()
}

fn entries(text: &str, list: &str) -> Result<Vec<Value>, String> {
    let mut plan: Value =
        serde_json::from_str(text).map_err(|error| format!("it is not valid JSON: {error}"))?;
    if let Some(version) = plan.get("version")
        && version.as_f64() != Some(1.0)
        && version.as_str() != Some("1")
    {
        return Err(format!("unsupported version {version}; expected 1"));
    }

    match plan.get_mut(list).map(Value::take) {
        Some(Value::Array(entries)) => Ok(entries),
        _ => Err(format!("the list \"{list}\" is missing")),
    }
}
