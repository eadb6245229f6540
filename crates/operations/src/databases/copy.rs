//! Finds the copies among a worker's connectors.

use serde_json::Value;

use super::{Engine, NAME, Settings};

/// The part that a connector has in a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Role {
    /// It captures the database.
    Source,
    /// It writes the tables of a SQL database.
    Sql,
    /// It writes Iceberg tables.
    Iceberg,
}

/// A connector of a copy.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Connector {
    /// Its name.
    pub name: String,
    /// Its settings, with passwords if the worker shows them to the caller.
    pub settings: Settings,
    /// Its status, as the worker's REST API has it.
    pub status: Value,
}

/// A copy as a worker has it.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct DatabaseCopy {
    /// Its name.
    pub name: String,
    /// The connector that captures the database.
    pub source: Connector,
    /// The sink of its SQL target.
    pub sql: Option<Connector>,
    /// The sink of its Iceberg target.
    pub iceberg: Option<Connector>,
}

impl Role {
    /// Returns the word that stands before its settings in a definition.
    pub fn word(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Sql => "sql",
            Self::Iceberg => "iceberg",
        }
    }

    /// Returns the name of a copy's connector. That of the source is also the prefix of the topics.
    pub fn connector(self, copy: &str) -> String {
        match self {
            Self::Source => format!("copy-{copy}"),
            sink => format!("copy-{copy}-{}", sink.word()),
        }
    }
}

impl DatabaseCopy {
    /// Returns the copies in the answer to `GET /connectors` with [`QUERY`](klamm_backlog::tables::QUERY), ordered by name.
    pub fn all(answer: &Value) -> Vec<Self> {
        let connector = |copy: &str, role: Role| {
            let name = role.connector(copy);
            let settings = answer[&name]["info"]["config"].as_object()?;
            let text = |(setting, value): (&String, &Value)| {
                Some((setting.clone(), value.as_str()?.to_owned()))
            };
            let found = Connector {
                settings: settings.iter().filter_map(text).collect(),
                status: answer[&name]["status"].clone(),
                name,
            };
            (found.settings.get(NAME)? == copy).then_some(found)
        };

        let names = answer.as_object().into_iter().flatten();
        let names = names.filter_map(|(name, _)| name.strip_prefix("copy-"));
        let mut copies = Vec::from_iter(names.filter_map(|name| {
            Some(Self {
                name: name.to_owned(),
                source: connector(name, Role::Source)?,
                sql: connector(name, Role::Sql),
                iceberg: connector(name, Role::Iceberg),
            })
        }));
        copies.sort_by(|a, b| a.name.cmp(&b.name));
        copies
    }

    /// Returns the kind of the source. `None` if its connector was given another class.
    pub fn engine(&self) -> Option<Engine> {
        let class = self.source.settings.get("connector.class")?;
        [Engine::Postgres, Engine::MySql, Engine::MongoDb]
            .into_iter()
            .find(|engine| engine.source_class() == class)
    }

    /// Returns the connectors, the source first.
    pub fn connectors(&self) -> impl Iterator<Item = (Role, &Connector)> {
        [(Role::Source, &self.source)]
            .into_iter()
            .chain(self.sinks())
    }

    /// Returns the connectors that write the targets.
    pub fn sinks(&self) -> impl Iterator<Item = (Role, &Connector)> {
        let sinks = [(Role::Sql, &self.sql), (Role::Iceberg, &self.iceberg)];
        sinks
            .into_iter()
            .filter_map(|(role, sink)| Some((role, sink.as_ref()?)))
    }

    /// Returns the beginning of the names of its topics.
    pub fn topic_prefix(&self) -> String {
        format!("{}.", self.source.name)
    }
}
