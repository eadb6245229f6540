# shellcheck shell=bash
# Release artifacts, installation and upgrades.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# Sets `artifacts` to $KLAMM_ARTIFACTS, or makes them all for this processor from a static binary.
# It builds that binary unless KLAMM_BINARY is static.
release_artifacts() {
  [[ -z ${artifacts:=${KLAMM_ARTIFACTS:-}} ]] || return 0
  local flags=()
  artifacts=$CARGO_TARGET_DIR/dist
  # Parts share no variables, so a file says that an earlier part of this run has made them.
  [[ ! -e ${this_run:?}/artifacts ]] || return 0
  debian binutils rpm
  rm -rf "$artifacts"
  if [[ -n ${KLAMM_BINARY:-} ]] && is_static "$KLAMM_BINARY"; then
    step deploy/release.py --binary "$KLAMM_BINARY" --out "$artifacts"
    touch "${this_run:?}/artifacts"
    return
  fi

  if ! rustup target list --installed | grep -x "$(uname -m)-unknown-linux-musl" >/dev/null; then
    fetch_rust_src
    flags=(--rust-src "$rust_src")
  fi
  [[ -x $(rustc --print target-libdir)/../bin/llvm-profdata ]] || rustup component add llvm-tools
  step deploy/release.py --arch "$(uname -m)" --out "$artifacts" "${flags[@]}"
  touch "${this_run:?}/artifacts"
}

# The image, the chart, the packages, the wheel and the npm package, each installed and used. Needs root.
packaging/artifacts() {
  release_artifacts
  [[ -n ${KAFKA_JARS:-} ]] || fetch_jars
  KAFKA_JARS=${KAFKA_JARS:-$jars} step proof/systems/deploy/run.sh "$artifacts" --ignore test_upgrade.py --ignore test_strimzi.py
}

# upgrade_from COMMIT SELECTION [TEST]..: from that release to this code, with the tests of three nodes that pytest's
# `-k SELECTION` matches, and with these system tests.
upgrade_from() {
  debian faketime openssl
  release_artifacts
  build_earlier "$1"
  KLAMM_EARLIER=$earlier step proof/systems/deploy/run.sh "$artifacts" test_upgrade.py -k "$2"
  capture_needs
  build_klamm
  KLAMM=$klamm KLAMM_EARLIER=$earlier step python3 -m harness "${@:3}"
}

# A rolling upgrade from the last release and a rollback, mixed clusters, and each one's commands. Needs root.
packaging/upgrade() { upgrade_from "$release_0_4" test_ upgrade copies.upgrade; }

# Older releases are upgraded while they are stopped. Needs root.
packaging/upgrade-from-older() {
  local stored_data=(upgrade.test_capture upgrade.test_tables upgrade.test_backups)
  export KLAMM_FORWARD_ONLY=1
  upgrade_from "$release_0_1" stopped "${stored_data[@]}"
  upgrade_from "$release_0_2" stopped "${stored_data[@]}"
  upgrade_from "$release_0_3" stopped "${stored_data[@]}" copies.upgrade
}

# Strimzi's operators with the image. The first run builds them from the clone $STRIMZI_SOURCE. Needs root.
packaging/strimzi() {
  release_artifacts
  step proof/systems/deploy/strimzi.sh "$artifacts"
}

packaging/cargo-install() { step scripts/test-install; }

# Packs every crate for a registry.
packaging/crates() {
  local crate selection=()
  for crate in crates/*/Cargo.toml; do
    selection+=(--package "$(sed -n '2s/^name = "\(.*\)"/\1/p' "$crate")")
  done
  step cargo package --locked --no-verify "${selection[@]}"
}
