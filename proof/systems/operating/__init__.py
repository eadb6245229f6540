"""The commands that operate a cluster, and the migration from Apache Kafka."""
