# shellcheck shell=bash
# The Streams library.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# Seeded topologies and inputs must give the results of Java's Kafka Streams, or of a plain computation.
streams/differential() {
  debian procps
  debian_for javac:default-jdk-headless mvn:maven
  system_python
  build_klamm
  build_debug --example differential
  KLAMM=$klamm step python3 -m differential.run "$debug/examples/differential" --seeds 0..500
}

# Nexmark's queries with klamm-streams, judged by DuckDB, and their speed beside Java's Kafka Streams.
streams/nexmark() {
  debian procps
  debian_for javac:default-jdk-headless mvn:maven
  system_python
  build_optimised
  build_application nexmark
  KLAMM=$optimised step python3 -m nexmark.run "$applications/nexmark"
}
