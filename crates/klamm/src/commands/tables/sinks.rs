//! The connectors of tables: finding the one that a command means, and stopping and removing it.

use std::time::Duration;

use klamm_connect::config::Settings;
use klamm_iceberg::table_name;
use klamm_operations::tables::{self, Table};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::commands::connect::Api;
use crate::terminal::failure::Failure;

pub(super) const DEFAULT_TABLE: &str = "default.${topic}";
/// The connector that fills a table's successor has this before the name of the table's own.
pub(super) const REBUILD_PREFIX: &str = "rebuild-";
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
const STOP_WAIT: Duration = Duration::from_secs(120);

/// A topic's table with the settings of its connector.
pub(super) struct Sink {
    pub(super) status: Table,
    pub(super) settings: Settings,
}

pub(super) struct Sinks(pub(super) Vec<Sink>);

impl Sink {
    /// Returns `NAMESPACE.TABLE`, which the status has only while a task runs.
    pub(super) fn table(&self) -> String {
        table_name(
            self.settings
                .get("table")
                .map_or(DEFAULT_TABLE, String::as_str),
            &self.status.topic,
        )
    }
}

impl Sinks {
    pub(super) async fn read(api: &Api) -> Result<Self, Failure> {
        let answer = api
            .call("GET", &["connectors"], tables::QUERY, None)
            .await?;
        let sink = |status: Table| {
            let config = answer[&status.connector]["info"]["config"]
                .as_object()
                .into_iter()
                .flatten();
            let settings =
                config.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));
            Sink {
                settings: settings.collect(),
                status,
            }
        };
        Ok(Self(
            tables::of_connectors(&answer)
                .into_iter()
                .map(sink)
                .collect(),
        ))
    }

    /// Returns the sinks of a topic, or else those of a table.
    pub(super) fn named(&self, name: &str) -> Vec<&Sink> {
        let of_topic = Vec::from_iter(self.0.iter().filter(|sink| sink.status.topic == name));
        match of_topic.is_empty() {
            true => self.0.iter().filter(|sink| sink.table() == name).collect(),
            false => of_topic,
        }
    }

    /// Returns the one sink that a command may change. A rebuild counts only if its own table is named.
    pub(super) fn only(&self, name: &str) -> Result<&Sink, Failure> {
        let mut found = self.named(name);
        if found.len() > 1 {
            found.retain(|sink| !sink.status.connector.starts_with(REBUILD_PREFIX));
        }
        match found[..] {
            [] => Err(no_table(name)),
            [only]
                if self
                    .0
                    .iter()
                    .filter(|it| it.status.connector == only.status.connector)
                    .count()
                    == 1 =>
            {
                Ok(only)
            }
            _ => Err(Failure::new(format!(
                "{name} has several connectors, or shares one; change them with klamm connect"
            ))),
        }
    }

    /// Fails if another connector writes the sink's table too.
    pub(super) fn check_alone(&self, sink: &Sink) -> Result<(), Failure> {
        let has_same =
            |other: &Sink, name: &str| other.settings.get(name) == sink.settings.get(name);
        let shares = |other: &&Sink| {
            other.status.connector != sink.status.connector
                && other.table() == sink.table()
                && has_same(other, "iceberg.catalog.uri")
                && has_same(other, "iceberg.catalog.warehouse")
        };
        match self.0.iter().find(shares) {
            Some(other) => Err(Failure::new(format!(
                "the connector {} writes the table {} too; delete it first",
                other.status.connector,
                sink.table()
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn of_connector(&self, connector: &str) -> Option<&Sink> {
        self.0
            .iter()
            .find(|sink| sink.status.connector == connector)
    }
}

pub(super) fn no_table(name: &str) -> Failure {
    Failure::new(format!("{name} has no table; klamm table list shows all"))
}

/// Returns once the connector has no tasks.
pub(super) async fn stop(api: &Api, connector: &str) -> Result<(), Failure> {
    api.call("PUT", &["connectors", connector, "stop"], "", None)
        .await?;
    let deadline = Instant::now() + STOP_WAIT;
    let is_stopped =
        |status: Value| status["connector"]["state"] == "STOPPED" && status["tasks"][0].is_null();
    while !is_stopped(api.get(&["connectors", connector, "status"]).await?) {
        if Instant::now() > deadline {
            return Err(Failure::new(format!(
                "the connector {connector} has not stopped within {STOP_WAIT:?}"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

pub(super) async fn delete(api: &Api, connector: &str) -> Result<(), Failure> {
    api.call("DELETE", &["connectors", connector], "", None)
        .await
        .map(drop)
}
