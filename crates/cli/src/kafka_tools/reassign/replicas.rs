//! The current assignment of replicas, and plans in the form that Kafka's tool prints.

use std::collections::BTreeSet;

use klamm_client::{Admin, ErrorCode, TopicPartition};
use klamm_operations::moves::directories::places;
use klamm_operations::placement::{Assignment, load_of};
use serde_json::Value;

use crate::commands::partition::reassign::plan::{self, Directories};
use crate::kafka_tools::cluster::serving_ids;
use crate::terminal::advice::explain;
use crate::terminal::failure::Failure;

pub(super) fn topics_of(assignment: &Assignment) -> BTreeSet<&str> {
    assignment
        .keys()
        .map(|partition| &*partition.topic)
        .collect()
}

/// Returns the replicas of these topics, with those that are being added. A topic that does not
/// exist has none.
pub(super) async fn current(admin: &Admin, topics: BTreeSet<&str>) -> Result<Assignment, Failure> {
    let mut current = Assignment::new();
    for (name, outcome) in admin.describe_topics(topics).await? {
        match outcome {
            Ok(topic) => current.extend(topic.partitions.iter().map(|partition| {
                (
                    TopicPartition::new(&name, partition.index),
                    partition.replicas.clone(),
                )
            })),
            Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
            Err(refusal) => {
                return Err(Failure::new(format!(
                    "topic '{name}': {}",
                    explain(&refusal)
                )));
            }
        }
    }
    Ok(current)
}

/// Returns the plan that brings these replicas back to their brokers and log directories.
pub(super) async fn rollback(admin: &Admin, current: &Assignment) -> Result<String, Failure> {
    let holders = load_of(current);
    let mut directories = Directories::new();
    for broker in serving_ids(admin).await? {
        if holders.contains_key(&broker) {
            directories.insert(broker, places(&admin.describe_log_dirs(broker).await?));
        }
    }
    Ok(as_line(current, &directories))
}

/// Returns a plan as one line of JSON. A replica that `directories` lacks may be in any.
pub(super) fn as_line(assignment: &Assignment, directories: &Directories) -> String {
    let mut plan = plan::as_json(assignment);
    for (at, (partition, replicas)) in assignment.iter().enumerate() {
        let directory = |broker: &i32| {
            let known = directories
                .get(broker)
                .and_then(|places| places.get(partition));
            Value::from(known.map_or("any", String::as_str))
        };
        plan["partitions"][at]["log_dirs"] = replicas.iter().map(directory).collect();
    }
    plan.to_string()
}
