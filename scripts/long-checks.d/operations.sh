# shellcheck shell=bash
# Backups, migration, balancing and the other tools for operators.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# Restores of whole clusters and single topics after kills and failures of the store, and their speed and memory.
operations/backup() {
  fake_clock_needs
  debian curl openssl procps time
  debian_for mvn:maven
  conda_for minio:minio-server
  system_python
  build_optimised
  KLAMM=$optimised step python3 -m harness backup
}

# Each data tool carries 300 untidy clusters to a second one despite a crash, and so does the Iceberg sink with a topic.
operations/round-trips() {
  SEEDS=0..300 step some_tests cargo test --locked --package klamm --test main round_trip
  SEEDS=0..300 step some_tests cargo test --locked --package klamm-iceberg --lib crash_tests
}

# The doctor, top, export, apply and the questions on real nodes, and the move from Apache Kafka 3.9 and 4.4.
operations/doctor-and-migration() {
  debian curl openssl
  debian_for mvn:maven
  system_python
  build_klamm
  KLAMM=$klamm step python3 -m harness operating
}

# Each alert is quiet, and then fires for its real cause in a real Prometheus. Needs root.
operations/alerts() {
  fake_clock_needs
  debian prometheus postgresql curl e2fsprogs iproute2 openssl procps
  conda_for minio:minio-server
  system_python
  build_klamm
  KLAMM=$klamm step python3 -m harness alerts
}

# The planner's properties, and a cluster that grows and shrinks under load.
operations/balancing() {
  debian kcat procps
  build_klamm
  step some_tests cargo test --locked --package klamm-operations --lib balance -- --include-ignored
  KLAMM=$klamm step python3 -m operating.grow_and_shrink
}

# Strimzi's and Confluent's dashboards and alerts. KLAMM_DASHBOARDS is a directory that has both checkouts already.
operations/dashboards() {
  debian git prometheus
  system_python
  build_klamm
  local checkouts=${KLAMM_DASHBOARDS:-$PWD/target/tools/dashboards} source
  for source in strimzi/strimzi-kafka-operator@8541da1e33 confluentinc/jmx-monitoring-stacks@9707c1a; do
    local name=${source#*/}
    local checkout=$checkouts/${name%@*}
    if [[ ! -d $checkout ]]; then
      step git clone --quiet --filter=blob:none "https://github.com/${source%@*}" "$checkout"
      step git -C "$checkout" checkout --quiet "${source#*@}"
    fi
  done
  KLAMM=$klamm KLAMM_DASHBOARDS=$checkouts step python3 -m harness dashboards
}
