"""A cluster in three zones: relay replication, readers that stay in their zone, and the bill."""
