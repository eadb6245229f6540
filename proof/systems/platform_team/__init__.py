"""What a platform team keeps when it leaves Kafka: rights, rules for topics, settings and runbooks."""
