//! Shows the stored gaps of change capture while no task does: the connector is stopped, or was paused before its
//! task could start.
//!
//! A gap is a place where a table's topic lacks changes of the database. A source stores its gaps as the offset of
//! a source partition of their own: `gaps` is a JSON list in a string, and `stopped` counts the tables whose
//! capture has stopped.

use serde::Deserialize;
use serde_json::Value;

use crate::config::Config;
use crate::herder::Herder;
use crate::limits::STORED_GAPS_SHOWN_MAX;
use crate::store::offsets::ConnectorOffsets;
use crate::unstable::{ACCEPTED_GAPS, GAPS_PART};
use crate::{Context, Error, Plugin, Warnings};

pub(super) struct StoredGaps {
    config: Config,
    /// `None` until the first read, since opening them may create a topic.
    offsets: Option<ConnectorOffsets>,
}

#[derive(Deserialize)]
struct Gap {
    id: String,
    table: String,
    reason: String,
}

impl StoredGaps {
    /// `None` for a connector that stores no gaps.
    pub(super) fn of(plugin: &Plugin, config: &Config) -> Option<Self> {
        plugin.config().setting(ACCEPTED_GAPS).map(|_| Self {
            config: config.clone(),
            offsets: None,
        })
    }

    /// Returns a message for each gap and each stopped table.
    pub(super) async fn read(
        &mut self,
        herder: &Herder,
        connector: &str,
    ) -> Result<Vec<String>, Error> {
        let offsets = match &self.offsets {
            Some(offsets) => offsets,
            None => self
                .offsets
                .insert(herder.source_offsets(connector, &self.config).await?),
        };

        // `server` is the `topic.prefix` under which an offset was stored. An earlier prefix belongs to other
        // topics.
        let prefix = self.config.settings().get("topic.prefix");
        let is_own =
            |partition: &Value| prefix.is_none_or(|prefix| partition["server"] == prefix.trim());

        let mut messages = Vec::new();
        for (partition, offset) in offsets.all().await? {
            if partition["part"] != GAPS_PART || !is_own(&partition) {
                continue;
            }

            let gaps: Vec<Gap> = serde_json::from_str(offset["gaps"].as_str().unwrap_or("[]"))
                .context("they are malformed")?;
            messages.extend(gaps.into_iter().map(|Gap { id, table, reason }| {
                format!("gap {id} in {table}: {reason}. Resume the connector to repair the missing changes or accept \
                    their loss")
            }));
            let stopped = "the capture of a table has stopped; resume the connector to see why";
            messages
                .extend((0..offset["stopped"].as_u64().unwrap_or(0)).map(|_| stopped.to_owned()));
        }
        Ok(messages)
    }
}

/// Replaces the messages that were shown before.
pub(super) fn show(warnings: &Warnings, messages: &[String]) {
    for index in 0..STORED_GAPS_SHOWN_MAX {
        // Subjects are shown in their order, and the blank puts these first.
        let subject = format!(" gap {index:02}");
        match messages.get(index) {
            Some(message) => warnings.set(&subject, message),
            None => warnings.clear(&subject),
        }
    }
}
