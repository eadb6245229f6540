"""Iceberg tables as pyiceberg, DuckDB and Spark read them."""
