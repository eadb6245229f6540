//! The snapshots that are still to be read beside the stream, and how far the first has come.
//!
//! The backlog is an offset of its own. A connector sends [`Backlog::record`] after each change of it, behind the
//! rows that the change stands for, so a restart continues after the last chunk that was delivered.

use std::collections::VecDeque;

use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::unstable::SweepOrder;
use klamm_connect_api::{Error, SourceRecord};
use serde::{Deserialize, Serialize};

use super::signal_topic::SignalPosition;
use crate::engine::{CommonSettings, Name, Requests, Signal};

/// The filter of a job that reads no row, and only sends the definition of a copy's table. This is a stored format.
const NO_ROWS: &str = "FALSE";

/// The stored queue of incremental snapshots.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Backlog {
    jobs: VecDeque<Job>,
    is_paused: bool,
    /// The last `snapshot.request.id` that was obeyed.
    request: String,
    #[serde(default, skip_serializing_if = "SignalPosition::is_unset")]
    signals: SignalPosition,
}

/// The incremental snapshot of one table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) table: Name,
    /// A condition in SQL.
    pub(crate) filter: Option<String>,
    /// The columns that the chunks are ordered by, and their texts in the last row that was read. Empty at first.
    pub(crate) after: Vec<(String, String)>,
    /// Whether a user or a copy requested it. Only such a snapshot deletes rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::engine) is_requested: bool,
    /// Only the jobs that resend are stored. A copy plans an interrupted comparison again.
    #[serde(skip)]
    pub(in crate::engine) method: Method,
}

/// How a job's rows reach the topic.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(in crate::engine) enum Method {
    #[default]
    Resend,
    /// The worker writes only the rows that differ from the topic.
    Compare,
}

impl Job {
    /// Returns a job that reads all rows, and deletes the lost ones.
    pub(in crate::engine) fn whole(table: Name, method: Method) -> Self {
        Self {
            table,
            filter: None,
            after: Vec::new(),
            is_requested: true,
            method,
        }
    }

    /// Returns a job that resends the rows that meet a condition in SQL.
    pub(in crate::engine) fn some_rows(table: Name, condition: String) -> Self {
        Self {
            filter: Some(condition),
            ..Self::whole(table, Method::Resend)
        }
    }

    /// Returns a job that sends only a definition. As a chunk does, that waits until the stream has no older one.
    pub(in crate::engine) fn description(table: Name) -> Self {
        Self {
            table,
            filter: Some(NO_ROWS.to_owned()),
            after: Vec::new(),
            is_requested: false,
            method: Method::Resend,
        }
    }

    pub(in crate::engine) fn is_comparison(&self) -> bool {
        self.method == Method::Compare
    }

    /// Lets the worker drop those of a comparison's rows that the topic already has.
    pub(crate) fn offer(&self, rows: &mut [SourceRecord]) {
        if self.is_comparison() {
            for row in rows {
                SweepOrder::offer(row);
            }
        }
    }

    /// Whether the job reads only the rows that meet a condition.
    pub(in crate::engine) fn is_partial(&self) -> bool {
        self.filter.is_some() && !self.is_description()
    }

    /// Whether the job reads no row, and only sends the table's definition.
    pub(crate) fn is_description(&self) -> bool {
        self.filter.as_deref() == Some(NO_ROWS)
    }
}

impl Backlog {
    /// The [part](CommonSettings::partition_of) under which it is stored.
    pub(crate) const PART: &str = "snapshots";

    /// Reads the stored backlog. `position` is the connector's main offset. Tables that Debezium
    /// was reading at that offset start again.
    pub(crate) fn new(stored: Option<&Map>, position: Option<&Map>) -> Result<Self, Error> {
        let text = |offset: Option<&Map>, name| {
            offset?.get(name).and_then(Value::as_str).map(str::to_owned)
        };
        let malformed = |_| {
            Error::halt(
                "the connector offset that tracks snapshots is malformed; remove that offset",
            )
        };

        let mut backlog: Self = match text(stored, "backlog") {
            Some(json) => serde_json::from_str(&json).map_err(malformed)?,
            None => Self::default(),
        };

        if let Some(json) = text(position, "incremental_snapshot_collections") {
            for entry in serde_json::from_str::<Vec<serde_json::Value>>(&json).map_err(malformed)? {
                let member =
                    |name| entry[format!("incremental_snapshot_collections_{name}")].as_str();
                if let Some((namespace, table)) = member("id").and_then(|id| id.split_once('.')) {
                    let filter = member("additional_condition")
                        .filter(|condition| !condition.is_empty())
                        .map(str::to_owned);
                    backlog.add((namespace.replace('"', ""), table.replace('"', "")), filter);
                }
            }
        }

        Ok(backlog)
    }

    /// Returns the record that stores the backlog. A last key with a hidden column is left out,
    /// since offsets can be read by others. That table starts from its beginning after a restart.
    pub(crate) fn record(&self, common: &CommonSettings) -> SourceRecord {
        let mut stored = self.clone();
        for Job { table, after, .. } in &mut stored.jobs {
            if after
                .iter()
                .any(|(column, _)| common.hides_key_column(table, column))
            {
                after.clear();
            }
        }
        stored.record_under(common.partition_of(Self::PART))
    }

    /// Returns the record that stores the backlog, for a connector that hides no keys.
    pub(crate) fn record_under(&self, partition: Map) -> SourceRecord {
        let mut stored = self.clone();
        stored.jobs.retain(|job| !job.is_comparison());
        let json = serde_json::to_string(&stored).expect("texts and lists are JSON");
        SourceRecord::offset_only(partition, Map::from([("backlog", json.into())]))
    }

    pub(in crate::engine) fn signal_position(&self) -> &SignalPosition {
        &self.signals
    }

    /// Notes that a signal from the topic was obeyed or ignored.
    pub(crate) fn pass_signal(&mut self, position: SignalPosition) {
        self.signals = position;
    }

    /// Returns the job whose next chunk is due.
    pub(crate) fn current(&self) -> Option<&Job> {
        if self.is_paused {
            return None;
        }
        self.jobs.front()
    }

    pub(crate) fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.jobs.iter()
    }

    /// Returns the tables that will be read whole.
    pub(crate) fn whole_tables(&self) -> Vec<Name> {
        let whole = self
            .jobs
            .iter()
            .filter(|job| job.filter.is_none() && job.after.is_empty());
        whole.map(|job| job.table.clone()).collect()
    }

    /// Drops all jobs.
    pub(crate) fn clear(&mut self) {
        self.jobs.clear();
    }

    /// Notes a delivered chunk of the current job. `None` ends the job.
    pub(crate) fn advance(&mut self, after: Option<Vec<(String, String)>>) {
        match (after, self.jobs.front_mut()) {
            (Some(after), Some(job)) => job.after = after,
            _ => drop(self.jobs.pop_front()),
        }
    }

    /// Lets the other jobs go first, after the current one has failed.
    pub(crate) fn postpone(&mut self) {
        self.jobs.rotate_left(self.jobs.len().min(1));
    }

    /// Adds a job at the end. An earlier job for the same rows is dropped with its progress.
    pub(crate) fn add(&mut self, table: Name, filter: Option<String>) {
        self.push(Job {
            table,
            filter,
            after: Vec::new(),
            is_requested: false,
            method: Method::Resend,
        });
    }

    /// Adds the jobs of a copy's plan. A description takes no time, so it goes first.
    pub(crate) fn add_planned(&mut self, jobs: Vec<Job>) {
        for job in jobs {
            // A resend of all rows replaces the jobs for some of them, whose conditions may no longer be valid.
            if job.filter.is_none() && !job.is_comparison() {
                self.jobs
                    .retain(|other| other.table != job.table || !other.is_partial());
            }
            let is_description = job.is_description();
            self.push(job);
            self.jobs.rotate_right(usize::from(is_description));
        }
    }

    fn push(&mut self, mut new: Job) {
        let earlier = self
            .jobs
            .iter()
            .position(|job| job.table == new.table && job.filter == new.filter);
        if let Some(replaced) = earlier.and_then(|index| self.jobs.remove(index)) {
            new.is_requested |= replaced.is_requested;
        }
        self.jobs.push_back(new);
    }

    /// Adds a table that was not captured before, unless the settings say not to.
    pub(crate) fn add_new(&mut self, common: &CommonSettings, table: &Name) -> Result<(), Error> {
        if common.snapshots_new_tables && common.is_in_first_snapshot(table)? {
            self.add(table.clone(), None);
        }
        Ok(())
    }

    /// Obeys `snapshot.request.id` if it is new. It fails if the request names none of the `captured` tables.
    pub(crate) fn obey_settings(
        &mut self,
        requests: &Requests,
        captured: &[Name],
    ) -> Result<(), Error> {
        if let Some((id, tables)) = requests
            .by_setting
            .as_ref()
            .filter(|(id, _)| *id != self.request)
        {
            self.obey(
                Signal::Execute {
                    tables: tables.clone(),
                    filters: requests.conditions.clone(),
                },
                captured,
            )?;
            self.request.clone_from(id);
        }
        Ok(())
    }

    /// Applies a signal. The caller then drops any chunk that it has read and not sent, since the current job may have
    /// changed.
    pub(crate) fn obey(&mut self, signal: Signal, captured: &[Name]) -> Result<(), Error> {
        let dotted = |(namespace, table): &Name| format!("{namespace}.{table}");
        match signal {
            Signal::Execute { tables, filters } => {
                // A condition with a misspelled table would apply to nothing, and all rows would be read. A match that
                // fails with an error is left to the next loop.
                for (patterns, _) in &filters {
                    if !captured
                        .iter()
                        .any(|table| patterns.matches(&dotted(table)).unwrap_or(true))
                    {
                        return Err(Error::data(
                            "a filter condition in the snapshot request matches no captured table",
                        ));
                    }
                }

                let mut is_found = false;
                for table in captured {
                    if !tables.matches(&dotted(table))? {
                        continue;
                    }

                    let mut conditions = Vec::new();
                    for (patterns, filter) in &filters {
                        if patterns.matches(&dotted(table))? {
                            conditions.push(format!("({filter})"));
                        }
                    }
                    let filter = (!conditions.is_empty()).then(|| conditions.join(" AND "));

                    self.push(Job {
                        table: table.clone(),
                        filter,
                        after: Vec::new(),
                        is_requested: true,
                        method: Method::Resend,
                    });
                    is_found = true;
                }

                if !is_found {
                    return Err(Error::data(
                        "the snapshot request matches no captured table",
                    ));
                }
            }
            // A signal without patterns stops all jobs. A job stays if its match fails with an error.
            Signal::Stop(tables) => {
                self.jobs.retain(|job| {
                    !tables.is_empty() && !tables.matches(&dotted(&job.table)).unwrap_or(false)
                });
            }
            Signal::Pause => self.is_paused = true,
            Signal::Resume => self.is_paused = false,
            Signal::Log(message) => {
                tracing::info!(target: "klamm_connectors::capture::backlog", "a signal says: {message:.1000}")
            }
            // Debezium has written this mark for a snapshot of its own.
            Signal::Watermark => {}
        }
        Ok(())
    }
}
