# shellcheck shell=bash
# Iceberg tables.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# The scripts fetch Iceberg's catalog, its sink and Spark themselves.
table_needs() {
  capture_needs
  debian curl
  debian_for javac:default-jdk-headless
  conda_for minio:minio-server
  build_optimised
  export KLAMM=$optimised
}

# Iceberg tables as pyiceberg, DuckDB and Spark read them, and PostgreSQL captured into one through kills.
tables/readers-and-failures() {
  fake_clock_needs
  table_needs
  step python3 -m harness tables
  step examples/postgres-to-lake/run.py
  step python3 -m tables.under_fire --seconds "${FIRE_SECONDS:-600}"
  step python3 -m tables.databases_under_fire mysql --seconds "${FIRE_SECONDS:-600}"
  step python3 -m tables.databases_under_fire mongodb --seconds "${FIRE_SECONDS:-600}"
}

tables/speed() {
  table_needs
  step python3 -m tables.measure
}
