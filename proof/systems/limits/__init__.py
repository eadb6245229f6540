"""Apache Kafka on a folder that Klamm has filled to its limits."""
