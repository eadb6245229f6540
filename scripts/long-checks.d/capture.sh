# shellcheck shell=bash
# Change data capture and database copies.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# Change capture beside Debezium: the same records, and the take-over from its offsets.
capture/debezium() {
  capture_needs
  build_klamm
  KLAMM=$klamm step python3 -m capture.compare postgres mysql mariadb
  KLAMM=$klamm step python3 -m capture.take_over postgres mysql mariadb
}

# Change capture through kills, migrations, fail-overs and restores.
capture/failures() {
  local source
  capture_needs
  build_optimised
  for source in postgres mysql mariadb; do
    KLAMM=$optimised step python3 -m capture.fire $source --seconds "${FIRE_SECONDS:-600}"
  done
}

# Copies of whole databases, those that live through the migrations of Django and Wagtail, and the speed of `verify`.
# gh-ost comes from the PATH, from the clone $GH_OST_SOURCE, or as a Go module.
capture/schema-migrations() {
  capture_needs
  debian percona-toolkit libdbd-mysql-perl
  conda_for go:go
  local server
  for server in /usr/lib/postgresql/*; do debian "postgresql-${server##*/}-repack"; done
  build_optimised
  export KLAMM=$optimised
  step python3 -m harness copies
  step python3 -m copies.migrations postgres
  step python3 -m copies.migrations mysql
  step python3 -m copies.measure
}

# Seeded histories, after which a copy that is `current` must be equal to its source.
capture/histories() {
  capture_needs
  build_optimised
  KLAMM=$optimised step python3 -m copies.histories postgres
  KLAMM=$optimised step python3 -m copies.histories mysql
}

capture/speed() {
  capture_needs
  build_optimised
  KLAMM=$optimised step python3 -m capture.bench postgres mysql
  KLAMM=$optimised step python3 -m copies.first_load
}
