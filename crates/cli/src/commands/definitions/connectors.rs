//! The part `connectors` of a file. A plan names settings and never their values, which may be passwords.

use std::collections::{BTreeMap, BTreeSet};

use klamm_operations::definitions::{Options, Settings};
use serde_json::json;

use crate::commands::connect::Api;
use crate::terminal::failure::{Context, Failure, note};

/// A connector that is created, or gets other settings.
pub(super) struct ConnectorChange {
    pub(super) line: String,
    name: String,
    settings: Settings,
}

pub(super) async fn plan(
    worker: &Api,
    wanted: &BTreeMap<String, Settings>,
    options: &Options,
) -> Result<Vec<ConnectorChange>, Failure> {
    let unreadable = || "the worker's response".to_owned();
    let existing = worker.get(&["connectors"]).await?;
    let existing: BTreeSet<String> = serde_json::from_value(existing).context(unreadable)?;
    if options.prunes {
        // Connectors are never pruned. `klamm table` and `klamm database` make connectors too, which this part of the
        // file does not name.
        for name in existing.iter().filter(|name| !wanted.contains_key(*name)) {
            note(&format!(
                "connector {name} is not in the file, but is kept; remove it with klamm connect delete"
            ));
        }
    }

    let mut changes = Vec::new();
    for (name, settings) in wanted {
        let line = if existing.contains(name) {
            let present = worker.get(&["connectors", name, "config"]).await?;
            let present = serde_json::from_value(present).context(unreadable)?;
            let differing = differing(&present, settings);
            if differing.is_empty() {
                continue;
            }
            format!("~ connector {name}: {}", differing.join(", "))
        } else {
            // The file's parser refuses a connector without a class.
            format!("+ connector {name}: {}", settings["connector.class"])
        };

        changes.push(ConnectorChange {
            line,
            name: name.clone(),
            settings: settings.clone(),
        });
    }
    Ok(changes)
}

/// Returns the names of the settings that are added, changed or removed. A worker adds `name` by itself.
fn differing<'s>(present: &'s Settings, wanted: &'s Settings) -> Vec<&'s str> {
    let names: BTreeSet<_> = present.keys().chain(wanted.keys()).collect();
    let names = names.into_iter().map(String::as_str);
    names
        .filter(|name| *name != "name" && present.get(*name) != wanted.get(*name))
        .collect()
}

impl ConnectorChange {
    pub(super) async fn make(&self, worker: &Api) -> Result<(), Failure> {
        let path = ["connectors", &self.name, "config"];
        let settings = json!(self.settings);
        let stored = worker.call("PUT", &path, "", Some(&settings)).await;
        stored
            .map(drop)
            .context(|| format!("connector {}", self.name))
    }
}
