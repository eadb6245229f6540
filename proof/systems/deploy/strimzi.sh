#!/usr/bin/env bash
# Builds Strimzi's operators once, and runs test_strimzi.py with them as run.sh does. Needs root.
# usage: proof/systems/deploy/strimzi.sh ARTIFACTS [ARGUMENT OF pytest]..
#   STRIMZI_SOURCE  a clone of github.com/strimzi/strimzi-kafka-operator that has the release 1.2.0
artifacts=$(realpath "${1:?name the folder of the artifacts}")
shift
[[ -z ${STRIMZI_SOURCE:-} ]] || STRIMZI_SOURCE=$(realpath "$STRIMZI_SOURCE")
# shellcheck source=scripts/lib/steps.sh
source "$(dirname "$0")/../../../scripts/lib/steps.sh"

# Strimzi's programs and scripts call these.
debian curl net-tools openssl tini
if [[ ! -d $tools/strimzi/1.2.0 ]]; then
  : "${STRIMZI_SOURCE:?name a clone of strimzi-kafka-operator, since Maven Central lacks the operators}"
  debian_for mvn:maven
  [[ -d $tools/strimzi/jdk ]] || micromamba create -q -y -p "$tools/strimzi/jdk" -c conda-forge openjdk=21
  # This JDK has its own list of authorities, and a mirror of Maven Central may need the machine's.
  export MAVEN_OPTS="-Djavax.net.ssl.trustStore=/etc/ssl/certs/java/cacerts ${MAVEN_OPTS:-}"
  JAVA_HOME=$tools/strimzi/jdk/lib/jvm python3 proof/systems/deploy/strimzi_build.py "$STRIMZI_SOURCE" "$tools/strimzi/1.2.0"
fi
exec proof/systems/deploy/run.sh "$artifacts" test_strimzi.py "$@"
