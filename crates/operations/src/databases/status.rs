//! The state of a copy and of each of its tables, from the facts that its tasks report.
//!
//! A table is current only with proof from every side: the source has read the database up to a
//! moment ago, and each sink had written all of the table's topic a moment ago.
//!
//! A copy of a database is a source connector and up to two sinks. Facts are JSON that Klamm's Connect adds to a task's
//! status.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Connector, DatabaseCopy, Role};

/// A source reports how far it has read at least every ten seconds.
const CURRENT_LAG_MS_MAX: i64 = 30_000;
/// The states of a connector's jobs, the worst first.
const JOB_STATES: [&str; 6] = [
    "FAILED",
    "STOPPED",
    "PAUSED",
    "RESTARTING",
    "UNASSIGNED",
    "RUNNING",
];

/// The state of a copy.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Status {
    /// `failed`, `paused`, `starting`, or else the word of the worst state among its tables.
    pub state: &'static str,
    /// How far the topics are behind the database. `None` during the first snapshot.
    pub lag_ms: Option<i64>,
    /// The tables, ordered by name.
    pub tables: Vec<Table>,
    /// The failures of connectors. Those of tables are with the tables.
    pub problems: Vec<String>,
    /// The warnings of the tasks.
    pub warnings: Vec<String>,
    /// Facts about the source that need no action, such as the tables that are not copied.
    pub notes: Vec<String>,
    /// The log that a PostgreSQL source retains for the copy, as of the last report of its task.
    pub retained_bytes: Option<u64>,
    /// The time up to which the source has read the database.
    pub read_until_ms: Option<i64>,
    /// The time of the oldest report of a sink. `None` if no sink has reported one.
    pub sinks_checked_ms: Option<i64>,
}

/// The state of a table, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum TableState {
    /// The source no longer has it. The targets keep its last rows.
    Dropped,
    /// The targets have its changes up to a moment ago.
    Current,
    /// Changes are on their way.
    Behind,
    /// It needs a snapshot, which has not begun.
    Queued,
    /// A snapshot reads it.
    Copying,
    /// It cannot be carried, and says why.
    Waiting,
}

/// A table of the source.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Table {
    /// Its schema; for MySQL and MongoDB its database.
    pub schema: String,
    /// Its name.
    pub table: String,
    /// Its topic.
    pub topic: String,
    /// Its state.
    pub state: TableState,
    /// The reason for that state.
    pub reason: Option<String>,
    /// The rows that its running snapshot has read.
    pub rows_read: Option<u64>,
    /// The rows that this snapshot has to read, by the source's estimate.
    pub rows_estimated: Option<u64>,
    /// While it rests before a snapshot that brings changes without events: the time up to which
    /// its topic has those, or 0 if that is not known.
    pub complete_until_ms: Option<i64>,
    /// The records of its topic that the slowest sink has not written.
    pub lag: Option<i64>,
    /// The schema and the name of its copy in the SQL target. Without a schema it is in the default one.
    pub sql_table: Option<(Option<String>, String)>,
    /// Its copy in Iceberg, as `NAMESPACE.TABLE`.
    pub iceberg_table: Option<String>,
    /// Whether it waits at a sink, and not at the source.
    pub waits_at_target: bool,
    /// When a background verification last found it equal in all targets.
    pub verified_ms: Option<i64>,
    /// Whether it waits only because a verification has found rows that differ.
    pub differs: bool,
}

#[derive(Deserialize)]
struct SourceReport {
    schema: String,
    table: String,
    topic: String,
    state: TableState,
    reason: Option<String>,
    rows: Option<u64>,
    rows_estimated: Option<u64>,
    complete_until_ms: Option<i64>,
    verified_ms: Option<i64>,
    #[serde(default)]
    differs: bool,
}

#[derive(Deserialize)]
struct SinkReport {
    #[serde(default)]
    is_migrating: bool,
    topic: String,
    schema: Option<String>,
    table: String,
    lag: Option<i64>,
    error: Option<String>,
}

impl TableState {
    /// Returns its name in lower case.
    pub fn word(self) -> &'static str {
        match self {
            Self::Dropped => "dropped",
            Self::Current => "current",
            Self::Behind => "behind",
            Self::Queued => "queued",
            Self::Copying => "copying",
            Self::Waiting => "waiting",
        }
    }
}

impl Status {
    /// Whether a connector has failed or a table waits.
    pub fn needs_attention(&self) -> bool {
        !self.problems.is_empty() || self.count(TableState::Waiting) > 0
    }

    /// Returns the number of tables in this state.
    pub fn count(&self, state: TableState) -> usize {
        self.tables
            .iter()
            .filter(|table| table.state == state)
            .count()
    }
}

impl Table {
    /// Returns `SCHEMA.TABLE`.
    pub fn name(&self) -> String {
        format!("{}.{}", self.schema, self.table)
    }

    /// Takes a sink's view of the table. `report` is `None` if the sink has not seen its topic.
    fn add_sink(&mut self, role: Role, report: Option<&SinkReport>, is_fresh: bool) {
        let lag = report.and_then(|report| report.lag);
        self.lag = self.lag.max(lag);
        if self.state == TableState::Current && (lag != Some(0) || !is_fresh) {
            self.state = TableState::Behind;
        }

        let Some(report) = report else { return };
        if role == Role::Sql {
            self.sql_table = Some((report.schema.clone(), report.table.clone()));
        } else {
            self.iceberg_table = Some(report.table.clone());
        }
        // The sink's own news explain more than an earlier verification does.
        let is_flowing =
            self.differs || matches!(self.state, TableState::Current | TableState::Behind);
        if report.is_migrating && is_flowing {
            self.differs = false;
            self.state = TableState::Copying;
            self.reason = Some("the target is altering or rebuilding this table".to_owned());
        }
        if let Some(error) = &report.error
            && (self.differs || self.state != TableState::Waiting)
        {
            self.differs = false;
            self.state = TableState::Waiting;
            self.reason = Some(error.clone());
            self.waits_at_target = true;
        }
    }
}

impl Connector {
    /// Returns the worst state of the connector and its tasks, such as `FAILED`.
    pub fn state(&self) -> &'static str {
        let has = |state: &&str| self.jobs().any(|job| job["state"] == *state);
        match JOB_STATES.into_iter().find(has) {
            Some("RUNNING") if self.status["tasks"][0].is_null() => "UNASSIGNED",
            state => state.unwrap_or("UNASSIGNED"),
        }
    }

    /// Whether this source has freed what it held in its database.
    pub fn is_released(&self) -> bool {
        self.copy_facts()["is_released"] == true
    }

    /// Returns the ids of this source's gaps in a table that no snapshot closes, because its topic was deleted.
    pub fn gaps_of_lost_topic(&self, topic: &str) -> Vec<String> {
        let tables = items(&self.copy_facts()["tables"]).iter();
        let ids = tables
            .filter(|table| table["topic"] == topic)
            .flat_map(|table| items(&table["lost_topic_gaps"]));
        ids.filter_map(|id| Some(id.as_str()?.to_owned())).collect()
    }

    /// Returns the errors of the connector and its tasks, each on one line.
    pub fn errors(&self) -> Vec<String> {
        let traces = self.jobs().filter_map(|job| job["trace"].as_str());
        let message = |line: &str| {
            // A line of a trace begins with the name of a Java class.
            let line = line.trim_start_matches("Caused by: ");
            line.split_once(": ")
                .map_or(line, |(_, message)| message)
                .to_owned()
        };
        traces
            .map(|trace| Vec::from_iter(trace.lines().map(message)).join(": "))
            .collect()
    }

    fn jobs(&self) -> impl Iterator<Item = &Value> {
        [&self.status["connector"]]
            .into_iter()
            .chain(items(&self.status["tasks"]))
    }

    fn copy_facts(&self) -> &Value {
        &self.status["tasks"][0]["facts"]["copy"]
    }

    /// Returns the time of the oldest report among this sink's tasks. A worker of 0.3.0 reports none.
    fn checked_ms(&self) -> Option<i64> {
        let times = self
            .jobs()
            .filter_map(|job| job["facts"]["checked_ms"].as_i64());
        times.min()
    }

    /// Whether this sink's reports show its target as it was a moment ago.
    fn is_fresh(&self, now_ms: i64) -> bool {
        let is_recent = |checked_ms: i64| now_ms - checked_ms <= CURRENT_LAG_MS_MAX;
        self.state() == "RUNNING"
            && self.errors().is_empty()
            && self.checked_ms().is_none_or(is_recent)
    }

    fn sink_reports(&self) -> BTreeMap<String, SinkReport> {
        let reports = self.jobs().flat_map(|job| items(&job["facts"]["tables"]));
        reports
            .filter_map(|report| SinkReport::deserialize(report).ok())
            .map(|report| (report.topic.clone(), report))
            .collect()
    }
}

impl DatabaseCopy {
    /// Returns its state at this time.
    pub fn status(&self, now_ms: i64) -> Status {
        let facts = self.source.copy_facts();
        let lag_ms = facts["read_until_ms"]
            .as_i64()
            .map(|ms| (now_ms - ms).max(0));
        let is_fresh =
            self.source.state() == "RUNNING" && lag_ms.is_some_and(|ms| ms <= CURRENT_LAG_MS_MAX);

        let reports = items(&facts["tables"]).iter();
        let reports = reports.filter_map(|report| SourceReport::deserialize(report).ok());
        let mut tables = Vec::from_iter(reports.map(|report| table(report, is_fresh)));
        for (role, sink) in self.sinks() {
            let reports = sink.sink_reports();
            let is_fresh = sink.is_fresh(now_ms);
            for table in &mut tables {
                table.add_sink(role, reports.get(&table.topic), is_fresh);
            }
        }

        let mut problems = Vec::new();
        let mut warnings = Vec::new();
        for (role, connector) in self.connectors() {
            let named = |message: &str| format!("{}: {message}", role.word());
            problems.extend(connector.errors().iter().map(|error| named(error)));
            let own = connector.jobs().flat_map(|job| items(&job["warnings"]));
            warnings.extend(own.filter_map(Value::as_str).map(named));
        }
        if self.source.state() == "FAILED" {
            problems.push(format!(
                "source: once the cause is fixed, run klamm database resume {0}; to begin again with a new snapshot, \
                 run klamm database resync {0} --restart",
                self.name
            ));
        }
        // A source is released only as one step of a command, so that command has not ended.
        if self.source.is_released() {
            problems.push("source: the connector has dropped its replication slot and is not reading, because a klamm \
                database command was interrupted; run that command again".to_owned());
        }

        let has = |state: &str| {
            self.connectors()
                .any(|(_, connector)| connector.state() == state)
        };
        let worst = tables.iter().map(|table| table.state).max();
        let state = match worst {
            _ if !problems.is_empty() || has("FAILED") => "failed",
            _ if has("PAUSED") || has("STOPPED") => "paused",
            // A source that runs but has not reported its tables yet is still starting.
            _ if has("UNASSIGNED") || has("RESTARTING") || !facts["tables"].is_array() => {
                "starting"
            }
            Some(worst) if worst > TableState::Current => worst.word(),
            _ if is_fresh => TableState::Current.word(),
            _ => TableState::Behind.word(),
        };
        Status {
            state,
            lag_ms,
            tables,
            problems,
            warnings,
            notes: Vec::deserialize(&facts["notes"]).unwrap_or_default(),
            retained_bytes: facts["retained_bytes"].as_u64(),
            read_until_ms: facts["read_until_ms"].as_i64(),
            sinks_checked_ms: self.sinks().filter_map(|(_, sink)| sink.checked_ms()).min(),
        }
    }
}

fn table(report: SourceReport, is_fresh: bool) -> Table {
    let is_stale = report.state == TableState::Current && !is_fresh;
    Table {
        schema: report.schema,
        table: report.table,
        topic: report.topic,
        state: if is_stale {
            TableState::Behind
        } else {
            report.state
        },
        reason: report.reason,
        rows_read: report.rows,
        rows_estimated: report.rows_estimated,
        complete_until_ms: report.complete_until_ms,
        lag: None,
        sql_table: None,
        iceberg_table: None,
        waits_at_target: false,
        verified_ms: report.verified_ms,
        differs: report.differs,
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NOW_MS: i64 = 1_000_000;

    fn state(
        read_until_ms: i64,
        sink_state: &str,
        sink_tables: &Value,
    ) -> (&'static str, TableState) {
        let sink_facts = json!({ "tables": sink_tables, "checked_ms": NOW_MS });
        state_with(read_until_ms, sink_state, sink_facts)
    }

    fn state_with(
        read_until_ms: i64,
        sink_state: &str,
        sink_facts: Value,
    ) -> (&'static str, TableState) {
        let connector = |state: &str, facts: Value| {
            json!({
                "info": { "config": { "database.copy": "shop" } },
                "status": { "connector": { "state": "RUNNING" }, "tasks": [{ "state": state, "facts": facts }] },
            })
        };
        let tables =
            json!([{ "schema": "public", "table": "t", "topic": "c.t", "state": "current" }]);
        let answer = json!({
            "copy-shop": connector("RUNNING", json!({ "copy": { "tables": tables, "read_until_ms": read_until_ms } })),
            "copy-shop-sql": connector(sink_state, sink_facts),
        });

        let status = DatabaseCopy::all(&answer)[0].status(NOW_MS);
        (status.state, status.tables[0].state)
    }

    #[test]
    fn an_old_report_or_a_running_rebuild_is_not_current() {
        let facts = |checked_ms: i64, is_migrating: bool| {
            let table =
                json!({ "topic": "c.t", "table": "t", "lag": 0, "is_migrating": is_migrating });
            json!({ "tables": [table], "checked_ms": checked_ms })
        };
        assert_eq!(
            state_with(NOW_MS, "RUNNING", facts(NOW_MS, false)).0,
            "current"
        );
        assert_eq!(state_with(NOW_MS, "RUNNING", facts(0, false)).0, "behind");
        assert_eq!(
            state_with(NOW_MS, "RUNNING", facts(NOW_MS, true)).0,
            "copying"
        );
    }

    #[test]
    fn a_table_is_current_only_with_proof_from_both_sides() {
        use TableState::{Behind, Current, Waiting};
        let report = |lag: i64, error: Option<&str>| json!([{ "topic": "c.t", "table": "t", "lag": lag, "error": error }]);

        assert_eq!(
            state(NOW_MS, "RUNNING", &report(0, None)),
            ("current", Current)
        );
        assert_eq!(state(0, "RUNNING", &report(0, None)), ("behind", Behind));
        assert_eq!(
            state(NOW_MS, "RUNNING", &report(5, None)),
            ("behind", Behind)
        );
        assert_eq!(state(NOW_MS, "RUNNING", &json!([])), ("behind", Behind));
        assert_eq!(
            state(NOW_MS, "FAILED", &report(0, None)),
            ("failed", Behind)
        );
        assert_eq!(
            state(NOW_MS, "RUNNING", &report(0, Some("too long"))),
            ("waiting", Waiting)
        );
    }
}
