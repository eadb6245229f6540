//! Definitions as a YAML file for version control. JSON is YAML too.
//!
//! Reading is strict, because a part that is skipped would be a change that is not made, or with pruning a
//! deletion. Writing is stable: the same definitions give the same bytes.

mod copies;
mod parse;
mod queues;
mod records;
mod topic_rules;
mod tree;
mod write;

use std::collections::BTreeMap;

use klamm_config::topic_rules::split;

pub use self::records::FirstRecord;
use super::{ALL_BROKERS, Definitions, Settings};
use crate::databases::CopyDefinition;

const PROTECT_RECORDS: &str = "protect-records";

/// The content of a file.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct File {
    /// Its definitions.
    pub definitions: Definitions,
    /// Whether a plan with a [destructive](super::Plan::destructive) change is to be refused.
    pub protects_records: bool,
    /// Whether it has queues, but not both `topics` and `groups`. Its definitions have these parts for the queues'
    /// sake, so pruning would remove topics or groups that the file was never meant to manage.
    pub forbids_pruning: bool,
    /// The copies of databases, which a Connect worker has and not the cluster. `None` leaves them alone.
    pub copies: Option<BTreeMap<String, CopyDefinition>>,
    /// The settings of connectors, by their names. `None` leaves the worker alone.
    pub connectors: Option<BTreeMap<String, Settings>>,
    /// The records for topics that have never had one, by topic.
    pub records: Option<BTreeMap<String, Vec<FirstRecord>>>,
    /// The rules for topics, as the settings that store them. `None` leaves the rules alone.
    pub topic_rules: Option<Settings>,
}

impl File {
    /// Returns a file that protects records, as an export does. Rules for topics become a part of their own.
    pub fn protecting(mut definitions: Definitions) -> Self {
        let defaults = definitions
            .brokers
            .as_mut()
            .and_then(|brokers| brokers.get_mut(ALL_BROKERS));
        let rules: Option<Settings> = defaults.map(|defaults| {
            defaults
                .extract_if(.., |name, _| split(name).is_some())
                .collect()
        });
        Self {
            definitions,
            protects_records: true,
            forbids_pruning: false,
            copies: None,
            connectors: None,
            records: None,
            topic_rules: rules.filter(|rules| !rules.is_empty()),
        }
    }

    /// Returns the text.
    pub fn to_yaml(&self) -> String {
        let key = if self.protects_records {
            format!("{PROTECT_RECORDS}: true\n")
        } else {
            String::new()
        };
        let parts = [
            self.topic_rules.as_ref().map(write::topic_rules),
            self.copies.as_ref().map(write::copies),
            self.connectors.as_ref().map(write::connectors),
            self.records.as_ref().map(write::records),
        ];
        let parts: String = parts.into_iter().flatten().collect();
        key + &self.definitions.to_yaml() + &parts
    }
}

/// A fault in a file of definitions.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct FileError {
    line: usize,
    problem: String,
}

type Result<T> = std::result::Result<T, FileError>;
