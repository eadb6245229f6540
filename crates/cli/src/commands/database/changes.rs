//! Plans and makes the changes of connectors that give a copy its definition.
//!
//! A copy of a database is a source connector that captures its changes, and a sink connector for each SQL or Iceberg
//! target. A `Role` names one of these connectors.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use klamm_backlog::time::now_ms;
use klamm_client::Admin;
use klamm_connect::config::{Settings, is_secret};
use klamm_operations::databases::{
    CopyDefinition, DatabaseCopy, Engine, GENERATION, ID, Password, REBUILT, Role, TYPES,
};
use klamm_text::encoding::read_file;
use serde_json::json;

use super::{exposure, worker};
use crate::commands::connect::{Api, validate};
#[cfg(feature = "iceberg")]
use crate::commands::tables::locate_catalog;
use crate::terminal::failure::Failure;

/// The connectors of one copy that are to be created, changed or deleted.
pub(super) struct Changes {
    name: String,
    /// The connectors that the copy has.
    existing: Vec<Role>,
    /// The new settings of those that are missing or differ.
    wanted: BTreeMap<Role, Settings>,
    /// The sinks of the targets that the definition no longer has.
    surplus: Vec<Role>,
    /// The names of the settings that change, each after its connector's word.
    differences: BTreeSet<String>,
    /// The patterns of the hidden columns that would be copied.
    pub(super) revealed: Vec<String>,
}

impl Changes {
    /// Compares a definition with the copy of that name. Files of passwords are found from `folder`.
    pub(super) async fn plan(
        name: &str,
        definition: &CopyDefinition,
        existing: Option<&DatabaseCopy>,
        folder: &Path,
    ) -> Result<Self, Failure> {
        let mut definition = definition.clone();
        for target in &mut definition.to {
            *target = located(target).await?;
        }
        let wanted = definition.connectors(name, &|place| password(place, folder));
        let mut wanted = wanted.map_err(|error| Failure::usage(error.to_string()))?;

        let mut changes = Self {
            name: name.to_owned(),
            existing: Vec::new(),
            wanted: BTreeMap::new(),
            surplus: Vec::new(),
            differences: BTreeSet::new(),
            revealed: Vec::new(),
        };
        for (role, connector) in existing.into_iter().flat_map(DatabaseCopy::connectors) {
            changes.existing.push(role);
            let Some(mut settings) = wanted.remove(&role) else {
                changes.surplus.push(role);
                continue;
            };
            // The stored secrets and the copy's state are carried over, so that they are neither lost nor a difference.
            let is_kept =
                |name: &str, value: &str| is_hidden(name, value) || name.ends_with(".password");
            CopyDefinition::keep(&mut settings, &connector.settings, &is_kept);
            if role == Role::Source {
                choose_types(&mut settings, &definition);
                changes.revealed = exposure::revealed(&connector.settings, &settings);
            }
            if settings != connector.settings {
                let names = settings.keys().chain(connector.settings.keys());
                let differing =
                    names.filter(|name| settings.get(*name) != connector.settings.get(*name));
                changes
                    .differences
                    .extend(differing.map(|name| format!("{}.{name}", role.word())));
                changes.wanted.insert(role, settings);
            }
        }

        // The remaining connectors are new. A sink's id tells its tables from those of an earlier copy with this name.
        for (role, mut settings) in wanted {
            if role == Role::Source {
                settings.insert(GENERATION.to_owned(), "2".to_owned());
                choose_types(&mut settings, &definition);
            } else {
                settings.insert(ID.to_owned(), now_ms().to_string());
            }
            changes.wanted.insert(role, settings);
        }
        Ok(changes)
    }

    /// Whether it only adds connectors, as the rest of an interrupted command does.
    pub(super) fn only_creates(&self) -> bool {
        self.surplus.is_empty() && self.wanted.keys().all(|role| !self.existing.contains(role))
    }

    /// Returns a line of a plan. It has no values, since those may be secret.
    pub(super) fn line(&self) -> String {
        if self.existing.is_empty() {
            return format!("+ copy {}", self.name);
        }

        let added = self
            .wanted
            .keys()
            .filter(|role| !self.existing.contains(role));
        let mut parts = Vec::from_iter(added.map(|role| format!("add the {} target", role.word())));
        parts.extend(
            self.surplus
                .iter()
                .map(|role| format!("stop writing the {} target", role.word())),
        );
        parts.extend(self.differences.iter().cloned());
        parts.extend(
            self.revealed
                .iter()
                .map(|pattern| format!("reveal {pattern}")),
        );
        format!("~ copy {}: {}", self.name, parts.join(", "))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.surplus.is_empty() && self.wanted.is_empty()
    }

    /// Has the worker check the databases' settings and rights. Returns the obstacles, each with the
    /// statements that remove it.
    pub(super) async fn check(&self, api: &Api, admin: &Admin) -> Result<Vec<String>, Failure> {
        let mut obstacles = Vec::new();
        for (role, settings) in &self.wanted {
            let mut settings = settings.clone();
            if *role == Role::Source && self.existing.is_empty() {
                settings.insert("database.copy.new".to_owned(), "true".to_owned());
            }
            obstacles.extend(validate(api, &role.connector(&self.name), &settings, true).await?);
        }

        // The rows in such topics would reach the new targets, and no snapshot would delete them.
        if self.existing.is_empty() {
            let prefix = format!("{}.", Role::Source.connector(&self.name));
            if let Some(topic) = worker::topics(admin, &prefix).await?.first() {
                obstacles.push(format!(
                    "the topic {topic} already exists; choose another name, or delete the topics that begin \
                     with {prefix}"
                ));
            }
        }
        Ok(obstacles)
    }

    /// Makes the changes. The source comes first, since a copy is found by it.
    pub(super) async fn make(&self, api: &Api) -> Result<(), Failure> {
        for (role, settings) in &self.wanted {
            let name = role.connector(&self.name);
            if self.existing.contains(role) {
                let path = ["connectors", &name, "config"];
                api.call("PUT", &path, "", Some(&json!(settings))).await?;
            } else {
                let body = json!({ "name": name, "config": settings });
                api.call("POST", &["connectors"], "", Some(&body)).await?;
            }
        }

        for role in &self.surplus {
            api.call(
                "DELETE",
                &["connectors", &role.connector(&self.name)],
                "",
                None,
            )
            .await?;
        }
        Ok(())
    }
}

/// Sets how a source describes its types to the definition's targets. A copy created by 0.3.0 keeps its settings until
/// a table is rebuilt.
fn choose_types(source: &mut Settings, definition: &CopyDefinition) {
    if !source.contains_key(GENERATION) && !source.contains_key(REBUILT) {
        return;
    }
    let engine = Engine::of_url(&definition.from);
    match engine.and_then(|engine| engine.type_fidelity(&definition.to)) {
        Some(fidelity) => source.insert(TYPES.to_owned(), fidelity.to_owned()),
        None => source.remove(TYPES),
    };
}

/// Whether a setting's value must not be shown. A variable of the worker only names its secret.
pub(super) fn is_hidden(name: &str, value: &str) -> bool {
    let is_variable = value.starts_with("${") && value.ends_with('}');
    !is_variable && is_secret(name, value)
}

pub(super) fn password(place: &Password, folder: &Path) -> Result<String, String> {
    match place {
        Password::File(path) => {
            let text = read_file(&folder.join(path));
            let text = text.map_err(|error| format!("cannot read {path}: {error}"))?;
            Ok(text.trim_end_matches(['\r', '\n']).to_owned())
        }
        Password::Variable(name) => {
            std::env::var(name).map_err(|_| format!("the environment variable {name} is not set"))
        }
        _ => Err("this password source is not supported".to_owned()),
    }
}

/// Returns a target as the workers reach it. The catalog of `klamm dev` is read-only, so they get its folder.
async fn located(target: &str) -> Result<String, Failure> {
    let catalog = match target.strip_prefix("iceberg:") {
        Some(url) if url.starts_with("http") && !url.contains('@') => Some(url),
        None if target == "iceberg" => None,
        _ => return Ok(target.to_owned()),
    };

    Ok(format!("iceberg:{}", locate_catalog(catalog).await?))
}

#[cfg(not(feature = "iceberg"))]
async fn locate_catalog(url: Option<&str>) -> Result<String, Failure> {
    url.map(str::to_owned)
        .ok_or_else(|| crate::features::missing("Iceberg tables without a catalog URL"))
}
