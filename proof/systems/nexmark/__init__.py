"""Five queries of the Nexmark benchmark with klamm-streams and with Java's Kafka Streams, judged by DuckDB."""
