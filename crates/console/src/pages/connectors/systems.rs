//! The choice of a new connector's class: one card for each system that the worker can reach.
//!
//! Several classes reach the same system, since Klamm also takes the settings of other makers'
//! connectors. A card shows the usual ones, and folds the others.

use maud::{Html, html};
use serde_json::Value;

use super::descriptions::description;
use super::edit::short_name;
use crate::address::Fields;
use crate::connect::text;
use crate::text::plural;
use crate::view::empty;

struct System {
    name: &'static str,
    /// The classes that a new user should take, by the last parts of their names.
    usual: &'static [&'static str],
    others: &'static [&'static str],
}

/// A class that the worker has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Plugin<'p> {
    is_sink: bool,
    class: &'p str,
}

const SYSTEMS: [System; 12] = [
    System {
        name: "PostgreSQL",
        usual: &["postgres-source", "sql-sink"],
        others: &["PostgresConnector"],
    },
    System {
        name: "MySQL and MariaDB",
        usual: &["mysql-source", "sql-sink"],
        others: &["MySqlConnector", "MariaDbConnector"],
    },
    System {
        name: "MongoDB",
        usual: &["mongodb-source", "mongodb-sink"],
        others: &[
            "MongoDbConnector",
            "MongoDbSinkConnector",
            "MongoSourceConnector",
            "MongoSinkConnector",
        ],
    },
    System {
        name: "SQLite and SQL polling",
        usual: &["sql-source", "sql-sink"],
        others: &["JdbcSourceConnector", "JdbcSinkConnector", "sql-copy-sink"],
    },
    System {
        name: "HTTP",
        usual: &["http-source", "webhook-source", "http-sink"],
        others: &[],
    },
    System {
        name: "Files",
        usual: &["file-source", "file-sink"],
        others: &["FileStreamSourceConnector", "FileStreamSinkConnector"],
    },
    System {
        name: "Apache Iceberg",
        usual: &["iceberg-sink"],
        others: &["IcebergSinkConnector"],
    },
    System {
        name: "S3",
        usual: &["object-sink"],
        others: &["S3SinkConnector"],
    },
    System {
        name: "OpenSearch and Elasticsearch",
        usual: &["opensearch-sink"],
        others: &["ElasticsearchSinkConnector"],
    },
    System {
        name: "Redis",
        usual: &["redis-sink"],
        others: &[],
    },
    System {
        name: "Another Kafka cluster",
        usual: &["MirrorSourceConnector"],
        others: &["MirrorCheckpointConnector", "MirrorHeartbeatConnector"],
    },
    System {
        name: "Programs",
        usual: &["exec-source", "exec-sink"],
        others: &[],
    },
];

/// `listed` is Connect's list of plug-ins. A class of no known system has a card of its own.
pub(super) fn cards(listed: &[Value]) -> Html {
    let mut plugins: Vec<_> = listed
        .iter()
        .filter(|plugin| matches!(text(&plugin["type"]), "source" | "sink"))
        .map(|plugin| Plugin {
            is_sink: plugin["type"] == "sink",
            class: text(&plugin["class"]),
        })
        .collect();
    plugins.sort();
    plugins.dedup();

    let named = |names: &[&str]| {
        let is_named = |plugin: &Plugin<'_>| names.contains(&short_name(plugin.class));
        Vec::from_iter(plugins.iter().copied().filter(is_named))
    };
    let has_system = |plugin: &Plugin<'_>| {
        let mut names = SYSTEMS
            .iter()
            .flat_map(|system| system.usual.iter().chain(system.others));
        names.any(|name| *name == short_name(plugin.class))
    };

    html! {
        @if plugins.is_empty() { (empty("The worker has no connectors", "")) }
        div.plugins {
            @for system in &SYSTEMS { (card(system.name, &named(system.usual), &named(system.others))) }
            @for plugin in plugins.iter().filter(|plugin| !has_system(plugin)) {
                (card(short_name(plugin.class), &[*plugin], &[]))
            }
        }
    }
}

fn card(name: &str, usual: &[Plugin<'_>], others: &[Plugin<'_>]) -> Html {
    // Kafka's own worker has none of Klamm's classes.
    let (shown, folded) = if usual.is_empty() {
        (others, usual)
    } else {
        (usual, others)
    };
    html! {
        @if !shown.is_empty() {
            section.card {
                h2 { (name) }
                @for plugin in shown { (choice(*plugin)) }
                @if !folded.is_empty() {
                    details {
                        summary { (plural(folded.len(), "other connector")) }
                        @for plugin in folded { (choice(*plugin)) }
                    }
                }
            }
        }
    }
}

fn choice(plugin: Plugin<'_>) -> Html {
    html! {
        a href={ "/new-connector" (Fields::default().query_with(&[("class", plugin.class)])) } {
            strong { (if plugin.is_sink { "Write from topics" } else { "Read into topics" }) }
            " " span title=(plugin.class) { (short_name(plugin.class)) }
            p { (description(plugin.class).unwrap_or(plugin.class)) }
        }
    }
}
