//! The part `copies` of `klamm export` and `klamm apply`.
//!
//! A copy of a database is a source connector with its topics, and up to two sink connectors.

use std::collections::BTreeMap;
use std::path::Path;

use klamm_client::Admin;
use klamm_connect::config::HIDDEN;
use klamm_operations::databases::{CopyDefinition, DatabaseCopy};
use klamm_operations::definitions::Definitions;

use super::changes::{Changes, is_hidden};
use super::worker;
use crate::commands::connect::Api;
use crate::terminal::failure::Failure;

/// The changes that give a worker the copies of a file.
pub(crate) struct CopiesPlan {
    existing: Vec<DatabaseCopy>,
    changes: Vec<Changes>,
    /// The problems that the databases' checks have found.
    pub(crate) obstacles: Vec<String>,
    /// The copies that the file does not name.
    pub(crate) spared: Vec<String>,
}

/// Returns the definitions of a worker's copies, and takes their topics out of the other definitions.
/// Anything that cannot be exported gets a sentence in `others.unread`.
pub(crate) async fn export_copies(
    api: &Api,
    others: &mut Definitions,
) -> Result<BTreeMap<String, CopyDefinition>, Failure> {
    let mut definitions = BTreeMap::new();
    for copy in worker::all(api).await? {
        let name = &copy.name;
        let Some(definition) = CopyDefinition::of(&copy, &is_hidden) else {
            // No definition makes these settings. The worker sends `HIDDEN` for a value that this user may not see.
            let mut urls = copy.source_url().into_iter().chain(copy.target_urls());
            let reason = if urls.any(|url| url == HIDDEN) {
                "viewing its URLs requires ALTER_CONFIGS on its connectors, granted by name or prefix"
            } else {
                "its connectors were changed manually"
            };
            others.unread.push(format!(
                "database copy {name} is left out of the export, since {reason}"
            ));
            continue;
        };

        let mut settings = copy
            .connectors()
            .flat_map(|(_, connector)| &connector.settings);
        // `is_hidden` also holds for a URL with only a user or parameters in it, which is no sign of a password.
        if settings.any(|(setting, value)| is_hidden(setting, value) && !value.contains("://")) {
            others.unread.push(format!(
                "the passwords of database copy {name} are left out of the export"
            ));
        }
        if let Some(topics) = &mut others.topics {
            topics.retain(|topic, _| !topic.starts_with(&copy.topic_prefix()));
        }
        definitions.insert(name.clone(), definition);
    }
    Ok(definitions)
}

impl CopiesPlan {
    /// Files of passwords are found from `folder`.
    pub(crate) async fn make(
        api: &Api,
        admin: &Admin,
        wanted: &BTreeMap<String, CopyDefinition>,
        folder: &Path,
    ) -> Result<Self, Failure> {
        let existing = worker::all(api).await?;
        let mut all = Vec::new();
        let mut obstacles = Vec::new();
        for (name, definition) in wanted {
            let copy = existing.iter().find(|copy| copy.name == *name);
            let changes = Changes::plan(name, definition, copy, folder).await;
            let changes =
                changes.map_err(|failure| Failure::new(format!("copy {name}: {failure}")))?;
            if !changes.is_empty() {
                obstacles.extend(changes.check(api, admin).await?);
                all.push(changes);
            }
        }

        let names = existing.iter().map(|copy| copy.name.clone());
        let spared = names.filter(|name| !wanted.contains_key(name)).collect();
        Ok(Self {
            existing,
            changes: all,
            obstacles,
            spared,
        })
    }

    /// Whether a topic belongs to a copy, so that pruning must spare it.
    pub(crate) fn owns(&self, topic: &str) -> bool {
        self.existing
            .iter()
            .any(|copy| topic.starts_with(&copy.topic_prefix()))
    }

    /// Returns a line for each copy that changes.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.changes.iter().map(Changes::line).collect()
    }

    /// Makes the changes, and counts each in `made`.
    pub(crate) async fn carry_out(&self, api: &Api, made: &mut usize) -> Result<(), Failure> {
        for changes in &self.changes {
            changes.make(api).await?;
            *made += 1;
        }
        Ok(())
    }
}
