//! Health, lag, offset resets, placement and moves for any Kafka cluster.
