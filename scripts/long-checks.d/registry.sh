# shellcheck shell=bash
# The schema registry, record validation and the REST proxy.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# Groups from tokens, ACLs on subjects, validation and the REST proxy, with other people's clients.
registry/acls-and-rest() {
  debian curl
  system_python
  fetch_jars
  fetch_broker_jars
  KLAMM=$klamm KAFKA_JARS=$jars KAFKA_BROKER_JARS=$(fetched broker) \
    step python3 -m harness company
}

registry/validation-cost() {
  system_python
  build_optimised
  KLAMM=$optimised step python3 -m company.validation_cost
}
