# shellcheck shell=bash
# Queues and delayed delivery.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# The scheduler through kills, wrong clocks, restores and mirrors, and back-off with other people's share consumers.
queues/failures() {
  fake_clock_needs
  debian procps
  debian_for javac:default-jdk-headless mvn:maven
  conda_for go:go
  system_python
  build_klamm
  KLAMM=$klamm step python3 -m harness queues
}

# The scheduler's memory, lateness, rate and fail-over beside ten million pending records.
queues/speed() {
  system_python
  build_optimised
  KLAMM=$optimised step python3 -m queues.measure
}
