//! A plan as Kafka's own tool reads and writes it: partitions and their replicas in JSON.

use std::collections::BTreeMap;

use klamm_client::TopicPartition;
use klamm_operations::moves::directories::Places;
use klamm_operations::placement::Assignment;
use serde_json::{Value, json};

use crate::terminal::plan_file::{self, id};

/// Replicas that are to be in a certain log directory, by broker.
pub(crate) type Directories = BTreeMap<i32, Places>;

/// Parses the text of a plan that names a partition. The error says what is wrong with it.
pub(crate) fn parse(text: &str) -> Result<(Assignment, Directories), String> {
    let (assignment, directories) = parse_even_if_empty(text)?;
    if assignment.is_empty() {
        return Err("the list \"partitions\" is empty".to_owned());
    }
    Ok((assignment, directories))
}

pub(crate) fn parse_even_if_empty(text: &str) -> Result<(Assignment, Directories), String> {
    let mut directories = Directories::new();
    let assignment = plan_file::partitions(text, |name, entry| {
        let replicas = replicas_of(entry)?;
        for (broker, directory) in log_dirs(entry, &replicas)? {
            let places = directories.entry(broker).or_default();
            places.insert(name.clone(), directory);
        }
        Ok(replicas)
    })?;
    Ok((assignment, directories))
}

fn replicas_of(partition: &Value) -> Result<Vec<i32>, String> {
    let replicas = partition["replicas"]
        .as_array()
        .ok_or("the list \"replicas\" is missing")?;
    let replicas: Option<Vec<i32>> = replicas.iter().map(id).collect();
    let replicas =
        replicas.ok_or("\"replicas\" must contain ids of brokers, as integers without quotes")?;

    let mut distinct = replicas.clone();
    distinct.sort_unstable();
    distinct.dedup();
    if replicas.is_empty() || distinct.len() < replicas.len() {
        return Err("\"replicas\" must contain at least one broker, and no duplicates".to_owned());
    }
    Ok(replicas)
}

/// Returns the log directories of the replicas, as far as the plan names any: `any` leaves it to
/// the broker.
fn log_dirs(partition: &Value, replicas: &[i32]) -> Result<Vec<(i32, String)>, String> {
    let Some(log_dirs) = partition.get("log_dirs") else {
        return Ok(Vec::new());
    };
    let texts = log_dirs
        .as_array()
        .and_then(|list| list.iter().map(Value::as_str).collect::<Option<Vec<_>>>());
    let texts = texts.filter(|texts| texts.len() == replicas.len());
    let texts = texts.ok_or(
        "\"log_dirs\" must contain a directory, or \"any\", for each entry in \"replicas\"",
    )?;

    let named = replicas
        .iter()
        .zip(texts)
        .filter(|(_, directory)| *directory != "any");
    Ok(named
        .map(|(broker, directory)| (*broker, directory.to_owned()))
        .collect())
}

/// Returns the plan that has these replicas as its outcome.
pub(crate) fn as_json<'a>(
    replicas: impl IntoIterator<Item = (&'a TopicPartition, &'a Vec<i32>)>,
) -> Value {
    let partition = |(name, replicas): (&TopicPartition, &Vec<i32>)| json!({ "topic": *name.topic, "partition": name.partition, "replicas": replicas });
    json!({ "version": 1, "partitions": replicas.into_iter().map(partition).collect::<Value>() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_of_kafkas_tool_are_read() {
        let text = r#"{"version":1,"partitions":[
            {"topic":"b","partition":1,"replicas":[3,1],"log_dirs":["any","/disk2"]},
            {"topic":"a","partition":0,"replicas":[2]}]}"#;
        let (plan, directories) = parse(text).expect("a plan");
        let [a, b] = [TopicPartition::new("a", 0), TopicPartition::new("b", 1)];
        assert_eq!(plan, [(a, vec![2]), (b.clone(), vec![3, 1])].into());
        assert_eq!(directories, [(1, [(b, "/disk2".to_owned())].into())].into());
        assert_eq!(
            parse(&as_json(&plan).to_string()),
            Ok((plan, Directories::new()))
        );
    }

    #[test]
    fn what_is_no_plan_is_said() {
        let table = [
            ("nothing", "not valid JSON"),
            ("{}", "the list \"partitions\" is missing"),
            (r#"{"partitions":[]}"#, "empty"),
            (r#"{"version":2,"partitions":[]}"#, "version 2"),
            (
                r#"{"partitions":[{"partition":0,"replicas":[1]}]}"#,
                "entry 0: no \"topic\"",
            ),
            (
                r#"{"partitions":[{"topic":"t","partition":-1,"replicas":[1]}]}"#,
                "no \"partition\"",
            ),
            (
                r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1,1]}]}"#,
                "no duplicates",
            ),
            (
                r#"{"partitions":[{"topic":"t","partition":0,"replicas":["1"]}]}"#,
                "ids of brokers",
            ),
            (
                r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":["/d","/e"]}]}"#,
                "log_dirs",
            ),
            (
                r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1]},{"topic":"t","partition":0,"replicas":[2]}]}"#,
                "t-0 is listed twice",
            ),
        ];
        for (text, part) in table {
            let error = parse(text).expect_err(text);
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
