# shellcheck shell=bash
# Authentication and permissions.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# Verdicts on generated certificate chains, beside those of OpenSSL.
security/certificate-chains() {
  debian openssl
  build_klamm
  step python3 -m certificates.compare "$klamm"
}

# ACLs on all topics, rules for topics, changes of listeners and Kafka's scripts, with Kafka's own clients and tools.
security/acls-and-rules() {
  debian curl openssl procps
  debian_for javac:default-jdk-headless mvn:maven
  system_python
  build_klamm
  KLAMM=$klamm step python3 -m harness platform_team
}

security/kerberos() {
  debian krb5-kdc krb5-admin-server libkrb5-dev libclang-dev kcat libsasl2-modules-gssapi-mit
  fetch_jars
  step cargo build --workspace --bin klamm --locked --features klamm/gssapi
  step proof/systems/kerberos/kerberos.sh "$debug/klamm" "$jars"
}
