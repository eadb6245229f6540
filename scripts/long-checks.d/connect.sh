# shellcheck shell=bash
# Connect, its connectors and MirrorMaker 2.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# From Kafka Connect and MirrorMaker 2 to Klamm, and back.
connect/takeovers() {
  fetch_jars
  export KLAMM=$klamm
  step python3 -m takeovers.takeover "$jars"
  step python3 -m takeovers.hand_over "$jars" exactly-once
}

# The connectors against PostgreSQL, MariaDB, Redis, S3 and OpenSearch, and the examples that use them.
connect/all-connectors() {
  capture_needs
  debian redis-server curl percona-toolkit libdbd-mysql-perl
  local server
  for server in /usr/lib/postgresql/*; do debian "postgresql-${server##*/}-repack"; done
  conda_for minio:minio-server
  build_klamm
  export KLAMM=$klamm
  step python3 -m harness connectors capture
  step examples/logs-to-database/run.py
  step python3 -m capture.fire --seconds "${FIRE_SECONDS:-300}"
}
