//! The connectors of all tables, and which of them a name means.

use std::collections::BTreeMap;

use klamm_backlog::tables::{self, Table};
use klamm_connect_api::config::Settings;
use serde_json::Value;

use super::{ConnectApi, Error};
use crate::sink::table_name;

/// The default of the setting `table`.
pub const DEFAULT_TABLE: &str = "default.${topic}";
/// The name of the connector that fills a table's successor is this prefix and the name of the
/// table's own connector.
const REBUILD_PREFIX: &str = "rebuild-";

/// A topic's table with the settings of its connector.
pub struct Sink {
    /// The status that the connector and its tasks report.
    pub status: Table,
    /// The connector's settings.
    pub settings: Settings,
}

/// The sinks of a Connect cluster at one moment, ordered by topic.
pub struct Sinks(Vec<Sink>);

impl Sink {
    /// Returns `NAMESPACE.TABLE`, which the status has only while a task runs.
    pub fn table(&self) -> String {
        let setting = self.settings.get("table");
        table_name(
            setting.map_or(DEFAULT_TABLE, String::as_str),
            &self.status.topic,
        )
    }

    /// Returns the name of the connector that fills this table's successor during a rebuild.
    pub(super) fn rebuild_connector(&self) -> String {
        format!("{REBUILD_PREFIX}{}", self.status.connector)
    }

    fn is_rebuild(&self) -> bool {
        self.status.connector.starts_with(REBUILD_PREFIX)
    }

    fn has_table_of(&self, other: &Self) -> bool {
        let has_same = |name: &str| self.settings.get(name) == other.settings.get(name);
        self.table() == other.table()
            && has_same("iceberg.catalog.uri")
            && has_same("iceberg.catalog.warehouse")
    }
}

impl Sinks {
    /// Asks a worker.
    pub async fn read(api: &dyn ConnectApi) -> Result<Self, Error> {
        let answer = api
            .request("GET", &["connectors"], tables::QUERY, None)
            .await;
        Ok(Self::of_answer(&answer.map_err(Error::Worker)?))
    }

    fn of_answer(answer: &Value) -> Self {
        let mut sinks = Vec::new();
        for status in tables::of_connectors(answer) {
            let config = answer[&status.connector]["info"]["config"].as_object();
            let settings: BTreeMap<_, _> = config
                .into_iter()
                .flatten()
                .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
                .collect();
            sinks.push(Sink { status, settings });
        }
        Self(sinks)
    }

    /// Returns the status of each table.
    pub fn into_statuses(self) -> Vec<Table> {
        self.0.into_iter().map(|sink| sink.status).collect()
    }

    /// Returns the sinks of a topic, or else those of a table.
    pub fn named(&self, name: &str) -> Vec<&Sink> {
        let of_topic: Vec<_> = self
            .0
            .iter()
            .filter(|sink| sink.status.topic == name)
            .collect();
        if !of_topic.is_empty() {
            return of_topic;
        }
        self.0.iter().filter(|sink| sink.table() == name).collect()
    }

    /// Returns the one sink that may be changed under this name. A rebuild counts only if its own table is named.
    pub fn only(&self, name: &str) -> Result<&Sink, Error> {
        let mut found = self.named(name);
        if found.len() > 1 {
            found.retain(|sink| !sink.is_rebuild());
        }

        match found[..] {
            [] => Err(Error::NoTable(name.to_owned())),
            [only] if self.topic_count(&only.status.connector) == 1 => Ok(only),
            _ => Err(Error::SeveralConnectors(name.to_owned())),
        }
    }

    /// Returns the sink of this name if its table can be rebuilt.
    pub fn rebuildable(&self, name: &str) -> Result<&Sink, Error> {
        let sink = self.sole_writer(name)?;
        if sink.is_rebuild() || sink.settings.get("topics") != Some(&sink.status.topic) {
            return Err(Error::NotRebuildable(sink.status.connector.clone()));
        }
        Ok(sink)
    }

    /// As [`Self::only`], but fails if another connector writes the sink's table too.
    pub(super) fn sole_writer(&self, name: &str) -> Result<&Sink, Error> {
        let sink = self.only(name)?;

        let mut others = self
            .0
            .iter()
            .filter(|other| other.status.connector != sink.status.connector);
        match others.find(|other| other.has_table_of(sink)) {
            Some(other) => Err(Error::SharedTable {
                connector: other.status.connector.clone(),
                table: sink.table(),
            }),
            None => Ok(sink),
        }
    }

    pub(super) fn of_connector(&self, connector: &str) -> Option<&Sink> {
        self.0
            .iter()
            .find(|sink| sink.status.connector == connector)
    }

    fn topic_count(&self, connector: &str) -> usize {
        self.0
            .iter()
            .filter(|sink| sink.status.connector == connector)
            .count()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Each connector is given by its name, its topics and its table.
    fn sinks(connectors: &[[&str; 3]]) -> Sinks {
        let mut answer = json!({});
        for [name, topics, table] in connectors {
            let config =
                json!({ "connector.class": "iceberg-sink", "topics": topics, "table": table });
            answer[*name] = json!({ "info": { "config": config } });
        }
        Sinks::of_answer(&answer)
    }

    #[test]
    fn a_topic_means_its_table_and_not_the_successor() {
        let all = sinks(&[["t", "a", DEFAULT_TABLE], ["rebuild-t", "a", "default.a_1"]]);

        assert_eq!(all.rebuildable("a").unwrap().status.connector, "t");
        assert_eq!(
            all.only("default.a_1").unwrap().status.connector,
            "rebuild-t"
        );
        assert!(matches!(
            all.rebuildable("default.a_1"),
            Err(Error::NotRebuildable(_))
        ));
        assert!(matches!(all.only("b"), Err(Error::NoTable(_))));
    }

    #[test]
    fn a_connector_or_a_table_that_others_need_is_not_changed() {
        let all = sinks(&[
            ["both", "a, b", DEFAULT_TABLE],
            ["c", "c", "x.y"],
            ["d", "d", "x.y"],
        ]);

        assert!(matches!(all.only("a"), Err(Error::SeveralConnectors(_))));
        assert!(all.only("c").is_ok());
        assert!(matches!(
            all.sole_writer("c"),
            Err(Error::SharedTable { connector, .. }) if connector == "d"
        ));
    }
}
