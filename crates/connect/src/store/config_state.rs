//! The machine that replays the config topic, and the records that it understands.
//!
//! Task configs count only once the commit record for the whole set is read. Compaction can leave a commit
//! without its tasks; the connector then has none until it writes them again.
//!
//! Fields named `*_at` hold the state's offset right after the record in question. Workers compare them with
//! the offset at which they last acted, so no event can be missed.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::StoreRecord;
use crate::config::Settings;
use crate::job::{Job, Jobs};

/// The state that a user wants a connector to be in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TargetState {
    /// Its tasks move records.
    #[default]
    Started,
    /// Its tasks exist and move nothing.
    Paused,
    /// It has no tasks, and its offsets may be changed.
    Stopped,
}

impl TargetState {
    /// Returns the state's name as the `initial_state` of a new connector.
    pub fn initial_state(self) -> &'static str {
        match self {
            Self::Started => "RUNNING",
            Self::Paused => "PAUSED",
            Self::Stopped => "STOPPED",
        }
    }

    pub(crate) fn from_initial_state(name: &str) -> Option<Self> {
        [Self::Started, Self::Paused, Self::Stopped]
            .into_iter()
            .find(|target| target.initial_state().eq_ignore_ascii_case(name))
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ConnectorState {
    pub(crate) settings: Settings,
    pub(crate) configured_at: i64,
    pub(crate) tasks: Vec<Settings>,
    /// The most tasks that it has had. The REST API tells a removed task from an unknown one.
    pub(crate) tasks_ever: usize,
    /// The connector's settings when its tasks were committed.
    pub(crate) applied: Settings,
    pub(crate) committed_at: i64,
    /// Whether producers of earlier tasks may still be able to write.
    pub(crate) needs_fencing: bool,
    restarted_at: BTreeMap<Restart, i64>,
}

/// A request to restart a connector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Restart {
    pub(crate) include_tasks: bool,
    pub(crate) only_failed: bool,
}

impl Restart {
    pub(crate) fn covers(self, job: &Job, is_failed: bool) -> bool {
        (job.task.is_none() || self.include_tasks) && (is_failed || !self.only_failed)
    }
}

impl ConnectorState {
    /// Whether the job was given new settings after this offset.
    pub(crate) fn is_reconfigured_since(&self, offset: i64, job: &Job) -> bool {
        offset
            < if job.task.is_some() {
                self.committed_at
            } else {
                self.configured_at
            }
    }

    pub(crate) fn is_restarted_since(&self, offset: i64, job: &Job, is_failed: bool) -> bool {
        self.restarted_at
            .iter()
            .any(|(restart, at)| *at > offset && restart.covers(job, is_failed))
    }
}

/// The secret with which workers sign their requests to the leader.
#[derive(Clone)]
pub(crate) struct SessionKey {
    pub(crate) bytes: Vec<u8>,
    pub(crate) created_ms: i64,
}

#[derive(Default)]
pub(crate) struct ConfigState {
    /// The offset after the last record.
    pub(crate) offset: i64,
    pub(crate) jobs_changed_at: i64,
    pub(crate) connectors: BTreeMap<String, ConnectorState>,
    /// How many tasks of a connector may have had a transactional producer. It outlives the connector.
    pub(crate) task_counts: BTreeMap<String, usize>,
    pub(crate) session_key: Option<SessionKey>,
    /// For each logger, when its level was set and to what.
    pub(crate) log_levels: BTreeMap<String, (i64, String)>,
    targets: BTreeMap<String, TargetState>,
    uncommitted: BTreeMap<String, BTreeMap<i32, Settings>>,
}

type Handler = fn(&mut ConfigState, &str, &Value) -> Option<()>;

const HANDLERS: [(&str, Handler); 8] = [
    ("connector-", ConfigState::on_connector),
    ("task-", ConfigState::on_task),
    ("commit-", ConfigState::on_commit),
    ("target-state-", ConfigState::on_target),
    ("restart-connector-", ConfigState::on_restart),
    ("tasks-fencing-", ConfigState::on_task_count),
    ("logger-cluster-", ConfigState::on_log_level),
    ("session-key", ConfigState::on_session_key),
];

impl ConfigState {
    /// Applies a record; a malformed one is logged and changes nothing.
    pub(crate) fn apply(&mut self, offset: i64, key: &str, value: &Value) {
        self.offset = offset + 1;
        for (prefix, handle) in HANDLERS {
            if let Some(name) = key.strip_prefix(prefix)
                && handle(self, name, value).is_some()
            {
                return;
            }
        }
        tracing::warn!(
            "skipping the malformed record {key:?} at offset {offset} of the config topic"
        );
    }

    pub(crate) fn target(&self, connector: &str) -> TargetState {
        self.targets.get(connector).copied().unwrap_or_default()
    }

    pub(crate) fn jobs(&self) -> Jobs {
        let mut jobs = Jobs::new();
        for (name, connector) in &self.connectors {
            jobs.insert(Job::connector(name));
            jobs.extend((0..connector.tasks.len()).map(|task| Job::task(name, task as i32)));
        }
        jobs
    }

    /// Returns the job's connector; `None` if there is no such job.
    pub(crate) fn find(&self, job: &Job) -> Option<&ConnectorState> {
        let connector = self.connectors.get(&job.connector)?;
        job.task
            .is_none_or(|task| (0..connector.tasks.len() as i32).contains(&task))
            .then_some(connector)
    }

    fn on_connector(&mut self, name: &str, value: &Value) -> Option<()> {
        let count = self.connectors.len();
        if value.is_null() {
            self.connectors.remove(name);
            self.uncommitted.remove(name);
        } else {
            let settings = properties(value)?;
            let connector = self.connectors.entry(name.to_owned()).or_default();
            connector.settings = settings;
            connector.configured_at = self.offset;
        }
        if count != self.connectors.len() {
            self.jobs_changed_at = self.offset;
        }
        Some(())
    }

    fn on_task(&mut self, id: &str, value: &Value) -> Option<()> {
        let job = Job::parse_task(id)?;
        let settings = properties(value)?;
        self.uncommitted
            .entry(job.connector)
            .or_default()
            .insert(job.task?, settings);
        Some(())
    }

    fn on_commit(&mut self, name: &str, value: &Value) -> Option<()> {
        let count = i32::try_from(value["tasks"].as_u64()?).ok()?;
        let mut written = self.uncommitted.remove(name).unwrap_or_default();
        let Some(connector) = self.connectors.get_mut(name) else {
            return Some(());
        };

        let tasks: Vec<_> = (0..count)
            .map(|task| written.remove(&task))
            .collect::<Option<_>>()
            .unwrap_or_default();
        if tasks.len() != connector.tasks.len() {
            self.jobs_changed_at = self.offset;
        }

        connector.tasks_ever = connector.tasks_ever.max(tasks.len());
        connector.tasks = tasks;
        connector.applied = connector.settings.clone();
        connector.committed_at = self.offset;
        connector.needs_fencing = true;
        Some(())
    }

    fn on_target(&mut self, name: &str, value: &Value) -> Option<()> {
        match value["state.v2"].as_str().or(value["state"].as_str()) {
            Some("PAUSED") => self.targets.insert(name.to_owned(), TargetState::Paused),
            Some("STOPPED") => self.targets.insert(name.to_owned(), TargetState::Stopped),
            state if state == Some("STARTED") || value.is_null() => self.targets.remove(name),
            _ => return None,
        };
        Some(())
    }

    fn on_restart(&mut self, name: &str, value: &Value) -> Option<()> {
        value.as_object()?;
        let restart = Restart {
            include_tasks: value["include-tasks"] == true,
            only_failed: value["only-failed"] == true,
        };
        if let Some(connector) = self.connectors.get_mut(name) {
            connector.restarted_at.insert(restart, self.offset);
        }
        Some(())
    }

    fn on_task_count(&mut self, name: &str, value: &Value) -> Option<()> {
        self.task_counts
            .insert(name.to_owned(), value["task-count"].as_u64()? as usize);
        if let Some(connector) = self.connectors.get_mut(name) {
            connector.needs_fencing = false;
        }
        Some(())
    }

    fn on_log_level(&mut self, logger: &str, value: &Value) -> Option<()> {
        self.log_levels.insert(
            logger.to_owned(),
            (self.offset, value["level"].as_str()?.to_owned()),
        );
        Some(())
    }

    fn on_session_key(&mut self, _: &str, value: &Value) -> Option<()> {
        let bytes = BASE64_STANDARD.decode(value["key"].as_str()?).ok()?;
        self.session_key = Some(SessionKey {
            bytes,
            created_ms: value["creation-timestamp"].as_i64()?,
        });
        Some(())
    }
}

fn properties(value: &Value) -> Option<Settings> {
    let members = value["properties"].as_object()?.iter();
    Some(
        members
            .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
            .collect(),
    )
}

pub(crate) fn connector_record(name: &str, settings: &Settings) -> StoreRecord {
    (
        format!("connector-{name}"),
        json!({ "properties": settings }),
    )
}

pub(crate) fn deletion_records(name: &str) -> [StoreRecord; 2] {
    [
        (format!("connector-{name}"), Value::Null),
        (format!("target-state-{name}"), Value::Null),
    ]
}

pub(crate) fn task_records(name: &str, tasks: &[Settings]) -> Vec<StoreRecord> {
    let task = |(index, settings)| {
        (
            format!("task-{name}-{index}"),
            json!({ "properties": settings }),
        )
    };
    let commit = (format!("commit-{name}"), json!({ "tasks": tasks.len() }));
    tasks.iter().enumerate().map(task).chain([commit]).collect()
}

/// `state` is for workers that are too old to know STOPPED.
pub(crate) fn target_record(name: &str, target: TargetState) -> StoreRecord {
    let (old, new) = match target {
        TargetState::Started => ("STARTED", "STARTED"),
        TargetState::Paused => ("PAUSED", "PAUSED"),
        TargetState::Stopped => ("PAUSED", "STOPPED"),
    };
    (
        format!("target-state-{name}"),
        json!({ "state": old, "state.v2": new }),
    )
}

pub(crate) fn restart_record(name: &str, restart: Restart) -> StoreRecord {
    let value =
        json!({ "include-tasks": restart.include_tasks, "only-failed": restart.only_failed });
    (format!("restart-connector-{name}"), value)
}

pub(crate) fn task_count_record(name: &str, count: usize) -> StoreRecord {
    (
        format!("tasks-fencing-{name}"),
        json!({ "task-count": count }),
    )
}

pub(crate) fn log_level_record(logger: &str, level: &str) -> StoreRecord {
    (
        format!("logger-cluster-{logger}"),
        json!({ "level": level }),
    )
}

pub(crate) fn session_key_record(key: &SessionKey) -> StoreRecord {
    let text = BASE64_STANDARD.encode(&key.bytes);
    let value =
        json!({ "key": text, "algorithm": "HmacSHA256", "creation-timestamp": key.created_ms });
    ("session-key".to_owned(), value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn jobs_after(entries: &[StoreRecord]) -> Vec<String> {
        let mut state = ConfigState::default();
        for (key, value) in [connector_record("a-1", &Settings::new())]
            .iter()
            .chain(entries)
        {
            state.apply(state.offset, key, value);
        }
        state.jobs().iter().map(Job::to_string).collect()
    }

    #[test]
    fn only_a_whole_committed_set_of_tasks_counts() {
        let records = task_records("a-1", &[Settings::new(), Settings::new()]);
        assert_eq!(jobs_after(&records), ["a-1", "a-1-0", "a-1-1"]);
        assert_eq!(
            jobs_after(&records[..2]),
            ["a-1"],
            "the leader died before the commit"
        );
        assert_eq!(
            jobs_after(&records[1..]),
            ["a-1"],
            "compaction removed a task"
        );
    }

    #[test]
    fn malformed_records_change_nothing() {
        for (prefix, _) in HANDLERS {
            for value in [
                json!(5),
                json!([]),
                json!({ "properties": 1, "tasks": -1, "state": 2 }),
            ] {
                assert_eq!(jobs_after(&[(format!("{prefix}a-1"), value)]), ["a-1"]);
            }
        }
    }
}
