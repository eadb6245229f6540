# shellcheck shell=bash
# The broker, alone and in a cluster.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# Other people's clients make the load, so only the broker is optimised. `--rest-from` reads the scorecard of this run.
broker/conformance() {
  debian postgresql openssl procps kcat prometheus
  conda_for minio:minio-server go:go
  debian_for mvn:maven
  debian_for javac:default-jdk-headless
  build_debug --bin klamm-conformance --examples
  build_optimised
  KLAMM_STREAMS_EXAMPLES=$debug/examples step "$debug/klamm-conformance" --klamm "$optimised" --full \
    --json "$CARGO_TARGET_DIR/conformance.json"
}

# Injected faults, as Java's client, librdkafka and franz-go meet them.
broker/fault-injection() {
  debian procps
  debian_for javac:default-jdk-headless mvn:maven
  conda_for go:go
  system_python
  build_klamm
  KLAMM=$klamm step python3 -m harness faults
}

# Every API at its limits, and then Apache Kafka on the folder.
broker/request-limits() {
  local folder=$CARGO_TARGET_DIR/tmp/limits
  fetch_broker_jars
  rm -rf "$folder" && mkdir -p "$folder"
  KLAMM_LIMITS_FOLDER=$folder step some_tests cargo test --locked --package klamm-broker --test hostile every_api_bears -- --ignored
  KLAMM=$klamm step python3 -m limits.start_kafka "$(fetched broker)" "$folder"
  rm -r "$folder"
}

# Topics are deleted and created again under all background work, for $CHURN_SECONDS.
broker/topic-churn() {
  KLAMM_CHURN_SECONDS=${CHURN_SECONDS:-900} step some_tests cargo test --locked --package klamm --test main -- --ignored trash::churn
}

# seed_range FIRST COUNT: prints the range of $SEEDS_PERCENT of these seeds, rounded up.
seed_range() { echo "$1..$(($1 + ($2 * ${SEEDS_PERCENT:-100} + 99) / 100))"; }

# The profile `sim` has the assertions and overflow checks that a release build lacks.
# A seed that fails does not keep the other shapes from running.
broker/simulation() {
  local nodes status=0 sim=$CARGO_TARGET_DIR/sim/klamm-sim first=${FIRST_SEED:-$(date +%s)}
  step cargo build --profile sim --package klamm-sim --locked
  echo "FIRST_SEED=$first repeats these seeds, and a seed that fails prints its own flags"
  step "$sim" --seeds "$(seed_range "$first" 3000)" || status=1
  rm -f "$CARGO_TARGET_DIR/kept-runs.txt"
  step "$sim" --explore "$CARGO_TARGET_DIR/kept-runs.txt" --seeds "$(seed_range "$first" 2000)" || status=1
  for nodes in one three five separate; do
    step "$sim" --nodes $nodes --focus damage --seeds "$(seed_range "$first" 200)" || status=1
    step "$sim" --nodes $nodes --focus large --seeds "$(seed_range "$first" 100)" || status=1
    step "$sim" --nodes $nodes --suite outages --seeds "$(seed_range "$first" 300)" || status=1
  done
  for nodes in three separate; do
    step "$sim" --nodes $nodes --suite remedies --seeds "$(seed_range "$first" 200)" || status=1
  done
  step "$sim" --nodes three --focus long --seeds "$(seed_range "$first" 8)" || status=1
  step "$sim" --nodes three --twice --seeds "$(seed_range 0 20)" || status=1
  step "$sim" --suite relay --nodes three --seeds "$(seed_range "$first" 200)" || status=1
  step "$sim" --suite balance --nodes five --seeds "$(seed_range 0 100)" || status=1
  step "$sim" --suite mirrors --nodes three --seeds "$(seed_range 0 200)" || status=1
  step "$sim" --suite queues --seeds "$(seed_range 0 300)" || status=1
  step "$sim" --suite queues --nodes three --seeds "$(seed_range 0 200)" || status=1
  return $status
}

# The simulation's checks must find each bug that is planted in the broker.
broker/planted-bugs() {
  step cargo build --profile sim --package klamm-sim --locked
  step "$CARGO_TARGET_DIR/sim/klamm-sim" --plants
}

broker/chaos() {
  build_release
  build_application workloads
  export KLAMM_STREAMS_EXAMPLES=$applications
  step "$release/klamm-chaos" --klamm "$optimised" --cycles 50 --foreign-clients
  step "$release/klamm-chaos" --klamm "$optimised" --fail-over exact
  step "$release/klamm-chaos" --klamm "$optimised" --secure
  step "$release/klamm-chaos" --klamm "$optimised" --streams 300
  step "$release/klamm-chaos" --klamm "$optimised" --minutes 20
}

# Retention, compaction, tiering and restarts under changing clients. Its full length is four hours.
broker/soak() {
  build_optimised
  step scripts/soak-test --klamm "$optimised" --minutes "${LONG_LIFE_MINUTES:-240}"
}

# Each kind of degraded node, under the load of Java, librdkafka and franz-go. Needs root.
broker/degraded-nodes() {
  debian iproute2 iptables e2fsprogs
  debian_for javac:default-jdk-headless mvn:maven
  conda_for go:go
  fetch_jars
  build_optimised
  system_python
  KLAMM=$optimised step python3 -m sick.sick_nodes "$jars"
}

# systemd's watchdog and the chart's liveness probe end a frozen node, and no other. Needs root.
broker/watchdog-and-probes() {
  debian iproute2 e2fsprogs procps
  system_python
  build_klamm
  KLAMM=$klamm step python3 -m harness sick.test_supervisors
}

# The pauses of Java, librdkafka and franz-go at a frozen broker, with their default timeouts and with the manual's.
broker/client-timeouts() {
  debian procps
  debian_for javac:default-jdk-headless mvn:maven
  conda_for go:go
  system_python
  build_klamm
  KLAMM=$klamm step python3 -m harness timeouts
}

# The same faults in Klamm and in Apache Kafka.
broker/degraded-vs-kafka() {
  debian iproute2 iptables e2fsprogs
  debian_for javac:default-jdk-headless mvn:maven
  conda_for go:go
  fetch_jars
  build_optimised
  system_python
  KLAMM=$optimised step python3 -m sick.beside_kafka "$jars"
}

# Each kind of file, damage and replica on real nodes, and some of them on Apache Kafka.
broker/damaged-files() {
  debian procps
  debian_for mvn:maven
  system_python
  build_optimised
  KLAMM=$optimised step python3 -m damage.matrix
}

# Seeded restarts, power cuts and operator actions on real clusters, compared with Apache Kafka. Needs root.
broker/outages-vs-kafka() {
  local first=${FIRST_SEED:-$(date +%s)}
  debian iproute2 e2fsprogs procps
  debian_for mvn:maven
  system_python
  build_optimised
  echo "FIRST_SEED=$first repeats these sequences"
  step python3 -m harness outages
  KLAMM=$optimised step python3 -m outages.run "$(seed_range "$first" 25)"
}

# Power cuts of a real ext4 file system under a single node with default settings. Needs root.
broker/power-cuts() {
  debian iproute2 e2fsprogs procps
  system_python
  build_klamm
  KLAMM=$klamm step python3 -m outages.single_node --cuts 50 --seed "${FIRST_SEED:-$(date +%s)}"
}

# The instructions and system calls for each record of the everyday load. They depend on how the binary was built,
# so this part ignores KLAMM_BINARY.
broker/instruction-counts() {
  debian valgrind
  build_debug --bin klamm-bench
  build_release
  step "$debug/klamm-bench" counts --klamm "$release/klamm"
}

# What the same work costs at size N and at 10 N. Each subject must finish; marked rows do not fail the part.
broker/growth() {
  build_debug --bin klamm-bench
  build_optimised
  step "$debug/klamm-bench" growth --klamm "$optimised" --data "${GROWTH_DATA:-/dev/shm}"
}

# The exclusive locks of each request, counted under gdb. An optimised build inlines them, so this part ignores
# KLAMM_BINARY.
broker/lock-counts() {
  debian gdb binutils procps
  build
  KLAMM=$debug/klamm step python3 -m scale.locks
}

# 1,000 greedy producers and 500 slow readers against one node in a memory cgroup of 512 MiB. Needs root.
broker/memory-limit() {
  debian procps
  build_optimised
  KLAMM=$optimised step python3 -m scale.memory_limit
}

# Unfinished requests, pipelined long polls and records that inflate, in a memory cgroup of 512 MiB. Needs root.
broker/memory-hogs() {
  debian procps
  build_klamm
  KLAMM=$klamm step python3 -m scale.memory_hogs
}

# A rolling restart of 50 brokers and three dedicated controllers under load.
broker/large-rolling-restart() {
  debian procps
  system_python
  build_optimised
  KLAMM=$optimised step python3 -m scale.rolling_restart
}

# One round of each load of docs/reference/performance.md. A load must succeed; the aims are shown and not judged.
broker/benchmark-loads() {
  local headline=("$release/klamm-bench" headline --klamm "$optimised" --rounds 1 --warm-up 0)
  debian iproute2
  debian_for javac:default-jdk-headless mvn:maven
  conda_for go:go
  build_release
  step "${headline[@]}" --round-trips 0,20
  step "${headline[@]}" --round-trips 20 --namespace --tls new-replicas bulk-one-partition
}

zones_needs() {
  debian curl iproute2 iptables procps
  debian_for mvn:maven
  conda_for minio:minio-server
  system_python
  build_optimised
  export KLAMM=$optimised
}

# Relayed topics through faults and beside other nodes, and readers that stay in their zone. Needs root.
broker/zone-relay() {
  zones_needs
  build_debug --example workloads
  KLAMM_STREAMS_EXAMPLES=$debug/examples step python3 -m harness zones
}

# The bytes between zones beside Apache Kafka's, and the bill beside the kernel's counters. Needs root.
broker/zone-traffic() {
  zones_needs
  step python3 -m zones.measure
  step python3 -m zones.producers
}
