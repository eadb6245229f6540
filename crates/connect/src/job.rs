//! The unit of work that a group assigns to a worker.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;

/// A connector, or one of its tasks. A connector sorts right before its tasks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Job {
    pub(crate) connector: String,
    pub(crate) task: Option<i32>,
}

pub(crate) type Jobs = BTreeSet<Job>;

impl Job {
    pub(crate) fn connector(name: &str) -> Self {
        Self {
            connector: name.to_owned(),
            task: None,
        }
    }

    pub(crate) fn task(name: &str, task: i32) -> Self {
        Self {
            connector: name.to_owned(),
            task: Some(task),
        }
    }

    pub(crate) fn tasks_of(name: &str) -> RangeInclusive<Self> {
        Self::task(name, 0)..=Self::task(name, i32::MAX)
    }

    /// Reads `name-3`.
    pub(crate) fn parse_task(text: &str) -> Option<Self> {
        let (name, task) = text.rsplit_once('-')?;
        Some(Self::task(name, task.parse().ok()?))
    }

    pub(crate) fn kind(&self) -> &'static str {
        if self.task.is_some() {
            "task"
        } else {
            "connector"
        }
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.connector)?;
        if let Some(task) = self.task {
            write!(f, "-{task}")?;
        }
        Ok(())
    }
}
