"""A developer's everyday commands, between a Klamm and an Apache Kafka with logins."""
