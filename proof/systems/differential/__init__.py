"""Seeded topologies and inputs, run on klamm-streams and compared with Kafka Streams and a plain computation."""
