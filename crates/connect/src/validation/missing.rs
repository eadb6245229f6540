//! Says which well-known Java plug-ins Klamm lacks, and what it has instead.

/// The starts of class names, each with its sentence. The first match is used.
const KNOWN: &[(&[&str], &str)] = &[
    (
        &["io.confluent.connect.s3.source."],
        "Klamm has no S3 source connector, only an equivalent of Confluent's S3 sink",
    ),
    (
        &["io.debezium.connector.mongodb.transforms."],
        "Klamm lacks Debezium's transforms for MongoDB. ExtractNewRecordState unwraps the events of its mongodb-source",
    ),
    (
        &[
            "io.debezium.connector.oracle.",
            "io.debezium.connector.sqlserver.",
            "io.debezium.connector.db2.",
            "io.debezium.connector.informix.",
            "io.debezium.connector.vitess.",
        ],
        "Klamm does not support change data capture for this database. It supports PostgreSQL, MySQL, MariaDB and \
         MongoDB",
    ),
    (
        &[
            "io.debezium.transforms.Filter",
            "io.debezium.transforms.ContentBasedRouter",
        ],
        "Klamm has no script engine for this transform. It has Kafka's Filter with its predicates, and \
         route.by.field of ExtractNewRecordState",
    ),
    (
        &["io.debezium.connector.postgresql.transforms.timescaledb."],
        "Klamm lacks the transform for TimescaleDB. RegexRouter gives a hypertable's chunks one topic",
    ),
    (
        &["io.confluent.connect.transforms.Filter"],
        "Klamm does not support JSONPath conditions. It has Kafka's Filter with its predicates",
    ),
    (
        &[
            "io.confluent.connect.transforms.",
            "com.github.jcustenborder.",
        ],
        "Klamm lacks this vendor's plug-ins. It has Kafka's transforms and some of Debezium's; see `klamm manual transforms`",
    ),
    (
        &["io.debezium.converters.CloudEventsConverter"],
        "Klamm has no converter for CloudEvents",
    ),
    (
        &["org.apache.iceberg.connect.", "io.tabular.iceberg.connect."],
        "Klamm has its own sink for Apache Iceberg, the class iceberg-sink, which takes the same iceberg.catalog \
         settings; see `klamm manual tables`",
    ),
    (
        &["io.apicurio."],
        "Klamm lacks Apicurio's own protocol. Its converters under Confluent's class names speak Confluent's API; see \
         `klamm manual converters`",
    ),
];

/// Returns a sentence with a blank before it, or nothing for a class that is not known here.
pub(super) fn explanation(class: &str) -> String {
    let known = KNOWN
        .iter()
        .find(|(starts, _)| starts.iter().any(|start| class.starts_with(start)));
    known
        .map(|(_, sentence)| format!(" {sentence}."))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use crate::Plugins;
    use crate::validation::find_connector;

    #[test]
    fn the_refusal_of_a_well_known_class_says_what_takes_its_place() {
        let refusal = |class| {
            find_connector(&Plugins::none(), class)
                .err()
                .unwrap()
                .to_string()
        };
        assert!(
            refusal("io.debezium.connector.oracle.OracleConnector").contains("change data capture")
        );
        assert!(
            refusal("org.apache.iceberg.connect.IcebergSinkConnector").contains("iceberg-sink")
        );
        assert!(
            refusal("example.Unknown")
                .contains("available connectors are: . Klamm runs no Java plug-ins")
        );
    }
}
