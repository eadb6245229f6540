//! The web console for any Kafka cluster.
