"""Damaged, missing and old files on real nodes of Klamm and of Apache Kafka."""
