//! Describes each known plug-in in one sentence.
//!
//! Connect's REST API has no descriptions, and the worker may be Kafka's. So the console knows the classes that
//! Klamm's worker offers, whichever worker runs them.

/// The key is the last part of the class name. If two classes share that part, the second has its
/// package too.
const DESCRIPTIONS: &[(&str, &str)] = &[
    (
        "exec-sink",
        "Writes records to the input of a program on the worker.",
    ),
    (
        "exec-source",
        "Reads the lines that a program on the worker prints.",
    ),
    (
        "file-sink",
        "Writes text, JSON lines or CSV into files on the worker.",
    ),
    (
        "file-source",
        "Reads text, JSON lines or CSV from files on the worker.",
    ),
    ("http-sink", "Sends records to a URL."),
    (
        "http-source",
        "Polls a URL, and reads the items in its responses.",
    ),
    (
        "iceberg-sink",
        "Writes topics to Apache Iceberg tables, with upserts.",
    ),
    ("mongodb-sink", "Writes records as documents into MongoDB."),
    (
        "mongodb-source",
        "Reads the documents of MongoDB, and then their changes.",
    ),
    (
        "mysql-source",
        "Reads the rows of MySQL or MariaDB, and then every change from the binlog.",
    ),
    (
        "object-sink",
        "Writes JSON lines, Avro or Parquet into S3 or a directory.",
    ),
    (
        "opensearch-sink",
        "Writes records as documents into OpenSearch or Elasticsearch.",
    ),
    (
        "postgres-source",
        "Reads the rows of PostgreSQL, and then every change from its log, including deletes.",
    ),
    (
        "redis-sink",
        "Writes records into Redis as hashes or stream entries.",
    ),
    (
        "sql-copy-sink",
        "Writes the SQL tables of a database copy. Created by klamm database copy.",
    ),
    (
        "sql-sink",
        "Inserts or upserts records into PostgreSQL, MySQL, MariaDB or SQLite.",
    ),
    (
        "sql-source",
        "Polls PostgreSQL, MySQL, MariaDB or SQLite for new and changed rows. It does not detect deletes.",
    ),
    (
        "webhook-source",
        "Listens for HTTP requests, and writes their bodies as records.",
    ),
    (
        "ElasticsearchSinkConnector",
        "Writes documents into Elasticsearch, with the settings of Confluent's connector.",
    ),
    (
        "FileStreamSinkConnector",
        "Kafka's example: appends each value to one file on the worker.",
    ),
    (
        "FileStreamSourceConnector",
        "Kafka's example: reads the lines of one file on the worker.",
    ),
    (
        "JdbcSinkConnector",
        "Writes records into SQL tables, with the settings of Confluent's JDBC connector.",
    ),
    (
        "io.debezium.connector.jdbc.JdbcSinkConnector",
        "Writes change events into SQL tables, with the settings of Debezium's sink.",
    ),
    (
        "JdbcSourceConnector",
        "Polls SQL tables for rows, with the settings of Confluent's JDBC connector.",
    ),
    (
        "MariaDbConnector",
        "Captures the changes of MariaDB, with the settings and events of Debezium.",
    ),
    (
        "MirrorCheckpointConnector",
        "MirrorMaker 2: translates the offsets of another cluster's groups.",
    ),
    (
        "MirrorHeartbeatConnector",
        "MirrorMaker 2: writes heartbeats that show whether a flow works.",
    ),
    (
        "MirrorSourceConnector",
        "MirrorMaker 2: copies topics from another cluster.",
    ),
    (
        "MongoDbConnector",
        "Captures the changes of MongoDB, with the settings and events of Debezium.",
    ),
    (
        "MongoDbSinkConnector",
        "Writes change events into MongoDB, with the settings of Debezium's sink.",
    ),
    (
        "MongoSinkConnector",
        "Writes documents into MongoDB, with the settings of MongoDB's own connector.",
    ),
    (
        "MongoSourceConnector",
        "Reads the changes of MongoDB, with the settings of MongoDB's own connector.",
    ),
    (
        "MySqlConnector",
        "Captures the changes of MySQL, with the settings and events of Debezium.",
    ),
    (
        "PostgresConnector",
        "Captures the changes of PostgreSQL, with the settings and events of Debezium.",
    ),
    (
        "S3SinkConnector",
        "Writes files into S3, with the settings and file names of Confluent's connector.",
    ),
];

/// As in Connect, a class may be named without its package, and without `Connector` at its end.
pub(super) fn description(class: &str) -> Option<&'static str> {
    let stem = |class| super::edit::short_name(class).trim_end_matches("Connector");
    let exact = DESCRIPTIONS.iter().find(|(known, _)| *known == class);
    exact
        .or_else(|| {
            DESCRIPTIONS
                .iter()
                .find(|(known, _)| stem(known) == stem(class))
        })
        .map(|(_, text)| *text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_with_one_short_name_have_their_own_descriptions() {
        for (class, maker) in [
            ("io.debezium.connector.jdbc.JdbcSinkConnector", "Debezium"),
            ("io.confluent.connect.jdbc.JdbcSinkConnector", "Confluent"),
            ("JdbcSink", "Confluent"),
        ] {
            assert!(
                description(class).is_some_and(|text| text.contains(maker)),
                "{class}"
            );
        }
    }
}
