//! The Iceberg tables of topics, as the statuses of their connectors report them.
//!
//! Each task of an `iceberg-sink` reports its tables in the member `facts` of its status, so a client needs
//! Connect's REST API and no access to a catalog or a store.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The class of the connector that writes tables.
pub const CONNECTOR_CLASS: &str = "iceberg-sink";
/// The query of `GET /connectors` whose answer [`of_connectors`] reads.
pub const QUERY: &str = "expand=status&expand=info";

/// A topic's table. Figures are `None` until a task has reported them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Table {
    /// The topic, or the connector's pattern while no topic matches it.
    pub topic: String,
    /// The table's name with its namespace; empty until a task has reported it.
    pub table: String,
    /// The connector's name.
    pub connector: String,
    /// `append` or `upsert`.
    pub mode: String,
    /// The worst state of the connector and its tasks, such as `RUNNING` or `FAILED`.
    pub state: String,
    /// The rows that a query sees.
    pub rows: Option<i64>,
    /// Data and delete files.
    pub files: Option<i64>,
    /// The size of these files.
    pub bytes: Option<i64>,
    /// The time of the last commit, in milliseconds since 1970.
    pub commit_ms: Option<i64>,
    /// Offsets of the topic that the table does not have yet.
    pub lag: Option<i64>,
    /// The timestamp of the oldest record that a task has read and not committed.
    pub waiting_since_ms: Option<i64>,
    /// The reason why the table is delayed or has stopped.
    pub error: Option<String>,
    /// The warnings of the connector's tasks, such as skipped records.
    pub warnings: Vec<String>,
}

impl Table {
    /// Returns how far the table is behind its topic. `None` if that is unknown.
    pub fn delay_ms(&self, now_ms: i64) -> Option<i64> {
        let is_current = self.state == "RUNNING" && self.error.is_none() && self.lag == Some(0);
        self.waiting_since_ms
            .map(|since| (now_ms - since).max(0))
            .or(is_current.then_some(0))
    }

    /// Adds the report of another task.
    fn merge(&mut self, other: Self) {
        if other.commit_ms > self.commit_ms {
            (self.rows, self.files, self.bytes) = (other.rows, other.files, other.bytes);
            self.commit_ms = other.commit_ms;
        }
        self.lag = self.lag.zip(other.lag).map(|(one, other)| one + other);
        self.waiting_since_ms = self
            .waiting_since_ms
            .into_iter()
            .chain(other.waiting_since_ms)
            .min();
        self.error = self.error.take().or(other.error);
    }
}

/// Returns all tables in the answer to `GET /connectors` with [`QUERY`], ordered by topic.
pub fn of_connectors(answer: &Value) -> Vec<Table> {
    let connectors = answer.as_object().into_iter().flatten();
    let sinks = connectors
        .filter(|(_, connector)| connector["info"]["config"]["connector.class"] == CONNECTOR_CLASS);
    let mut tables: Vec<Table> = sinks
        .flat_map(|(name, connector)| {
            of_connector(name, &connector["info"]["config"], &connector["status"])
        })
        .collect();
    tables.sort_by(|a, b| (&a.topic, &a.connector).cmp(&(&b.topic, &b.connector)));
    tables
}

fn of_connector(name: &str, config: &Value, status: &Value) -> Vec<Table> {
    // A job is the connector itself or one of its tasks. Their statuses have the same members.
    let jobs: Vec<&Value> = [&status["connector"]]
        .into_iter()
        .chain(items(&status["tasks"]))
        .collect();

    // Several tasks may report on one topic. A report that cannot be read counts as none.
    let mut tables: BTreeMap<String, Table> = BTreeMap::new();
    let reports = jobs.iter().flat_map(|job| items(&job["facts"]["tables"]));
    for report in reports.filter_map(|report| Table::deserialize(report).ok()) {
        match tables.get_mut(&report.topic) {
            Some(table) => table.merge(report),
            None => {
                tables.insert(report.topic.clone(), report);
            }
        }
    }

    // A topic that no task has reported yet gets a table without figures.
    let pattern = if tables.is_empty() {
        config["topics.regex"].as_str()
    } else {
        None
    };
    let named = config["topics"]
        .as_str()
        .unwrap_or_default()
        .split(',')
        .map(str::trim);
    for topic in named.chain(pattern).filter(|topic| !topic.is_empty()) {
        tables.entry(topic.to_owned()).or_insert(Table {
            topic: topic.to_owned(),
            ..Table::default()
        });
    }

    let has = |state: &&str| jobs.iter().any(|job| job["state"] == *state);
    // The states are listed from the worst to the best.
    let worst = [
        "FAILED",
        "STOPPED",
        "PAUSED",
        "RESTARTING",
        "UNASSIGNED",
        "RUNNING",
    ]
    .into_iter()
    .find(has);
    let failure = jobs.iter().find_map(|job| problem(job));
    let warnings = jobs
        .iter()
        .flat_map(|job| items(&job["warnings"]))
        .filter_map(Value::as_str);
    let warnings: Vec<String> = warnings.map(str::to_owned).collect();

    // `append` is the default mode. A job's failure takes precedence over a table's own error.
    let complete = |table: Table| Table {
        connector: name.to_owned(),
        mode: config["mode"].as_str().unwrap_or("append").to_owned(),
        state: worst.unwrap_or("UNASSIGNED").to_owned(),
        error: failure.clone().or(table.error),
        warnings: warnings.clone(),
        ..table
    };
    tables.into_values().map(complete).collect()
}

/// The start of the message that Kafka's workers put before a sink's own. It tells a reader
/// nothing, and a trace has no code for it. Klamm's worker writes the same text, which its tests
/// check against recorded answers of Kafka.
const SINK_EXIT: &str = "Exiting WorkerSinkTask";

/// Returns the messages in the trace of a connector's or task's status as one line.
pub fn problem(job: &Value) -> Option<String> {
    let causes = job["trace"]
        .as_str()?
        .split("\nCaused by: ")
        .filter_map(|cause| cause.lines().next());
    let messages = causes.map(|line| {
        line.split_once(": ")
            .map_or(line, |(_, message)| message)
            .trim_end_matches([':', '.', ' '])
    });
    let messages = messages.filter(|message| !message.starts_with(SINK_EXIT));
    Some(messages.collect::<Vec<_>>().join(": "))
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_reports_of_tasks_make_one_table() {
        let task = |commit_ms: i64, rows: i64, since: Option<i64>| {
            let table = json!({ "topic": "a", "table": "default.a", "commit_ms": commit_ms, "rows": rows,
                "lag": 2, "waiting_since_ms": since });
            json!({ "state": "RUNNING", "facts": { "tables": [table] } })
        };
        let failed = json!({ "state": "FAILED", "trace": "x.Y: the table was dropped" });
        let answer = json!({
            "other": { "info": { "config": { "connector.class": "file-sink", "topics": "a" } } },
            "lake": {
                "info": { "config": { "connector.class": "iceberg-sink", "topics": "a, b" } },
                "status": { "connector": { "state": "RUNNING" }, "tasks": [task(9, 70, None), task(5, 60, Some(3)), failed] },
            },
        });
        let [a, b] = &of_connectors(&answer)[..] else {
            panic!("two topics are named")
        };
        assert_eq!(
            (a.rows, a.lag, a.delay_ms(10), &*a.state),
            (Some(70), Some(4), Some(7), "FAILED")
        );
        assert_eq!(
            (&*b.topic, b.delay_ms(10), b.error.as_deref()),
            ("b", None, Some("the table was dropped"))
        );
    }
}
