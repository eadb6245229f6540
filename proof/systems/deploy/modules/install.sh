#!/usr/bin/env bash
# Builds the program of each language with its Kafka module of Testcontainers, unless its sources are unchanged.
# shellcheck source=scripts/lib/steps.sh
source "$(dirname "$0")/../../../../scripts/lib/steps.sh"

debian iptables openssl
debian_for javac:default-jdk-headless mvn:maven
conda_for go:go npm:nodejs
# Debian's Podman 4.3 reports published ports in a way that the modules of Node and Rust do not understand.
[[ -x $tools/podman5/bin/podman ]] || micromamba create -q -y -p "$tools/podman5" -c conda-forge 'podman=5'

build() {
  case $1 in
    go) go mod tidy && go build -o start . ;;
    java) mvn -q dependency:copy-dependencies -DoutputDirectory=lib && javac -cp 'lib/*' Start.java ;;
    node) npm install --silent ;;
    python) python3 -m pip install --quiet --disable-pip-version-check --target lib -r requirements.txt ;;
    rust) cargo build --quiet --locked --target-dir target && mv target/debug/start . && rm -r target ;;
  esac
}

for language in go java node python rust; do
  sources=$PWD/proof/systems/deploy/modules/$language built=$tools/testcontainers/$language
  if diff -r "$sources" "$built/.sources" &>/dev/null; then continue; fi
  rm -rf "$built" && mkdir -p "$built" && cp "$sources"/* "$built"
  (cd "$built" && step build "$language")
  cp -R "$sources" "$built/.sources"
done
