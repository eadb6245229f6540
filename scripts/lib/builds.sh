# shellcheck shell=bash disable=SC2034 # The files in scripts/long-checks.d read these variables.
# The builds and downloads that the parts of several products share. It needs scripts/lib/steps.sh.
debug=$CARGO_TARGET_DIR/debug release=$CARGO_TARGET_DIR/release tools=${tools:?}
klamm=${KLAMM_BINARY:-$debug/klamm} optimised=${KLAMM_BINARY:-$release/klamm}
release_0_1=75f4ba5 release_0_2=a5de429 release_0_3=bd6e029 release_0_4=8778f38

build() { step cargo build --workspace --bins --examples --locked; }

# build_debug TARGET..: with KLAMM_BINARY, builds only these targets, such as `--bin klamm-bench`.
build_debug() {
  if [[ -n ${KLAMM_BINARY:-} ]]; then step cargo build --workspace --locked "$@"; else build; fi
}

# A build of the whole workspace would give the binary the features of the tests, such as tokio's clock that can pause.
build_release() { step cargo build --release --locked --package klamm --package klamm-bench --package klamm-chaos; }

# For the parts that run no other program of the workspace.
build_klamm() { [[ -n ${KLAMM_BINARY:-} ]] || build; }

build_optimised() { [[ -n ${KLAMM_BINARY:-} ]] || build_release; }

is_static() { [[ $(readelf --program-headers "$1") != *INTERP* ]]; }

# For the parts that shift Klamm's clock. faketime preloads a library, so it silently has no effect on a static binary.
# Such a part then checks a build of the sources. Each part has a shell of its own, so the others keep KLAMM_BINARY.
fake_clock_needs() {
  debian binutils faketime
  if [[ -n ${KLAMM_BINARY:-} ]] && is_static "$KLAMM_BINARY"; then
    echo 'this part cannot shift the clock of a static binary, so it checks a build of the sources'
    unset KLAMM_BINARY
    klamm=$debug/klamm optimised=$release/klamm
  fi
}

# build_application NAME: builds this example of Streams with optimisation, and sets `applications` to its folder.
build_application() {
  applications=${KLAMM_STREAMS_EXAMPLES:-$release/examples}
  [[ -n ${KLAMM_STREAMS_EXAMPLES:-} ]] || step cargo build --release --locked --package klamm-streams --example "$1"
}

# fetched tools|broker: prints the newest folder of these jars of Kafka's.
fetched() { printf '%s\n' "${KLAMM_PEERS:-$HOME/.cache/klamm-peers}/kafka/$1"-* | sort -V | tail -n 1; }

# Sets `jars` to the folder of Kafka's tools, which the first check that uses them fetches.
fetch_jars() {
  build_debug --bin klamm-conformance
  step "$debug/klamm-conformance" --klamm "$klamm" --only kafka-tools/topics
  jars=$(fetched tools)
}

fetch_broker_jars() {
  build_debug --bin klamm-conformance
  step "$debug/klamm-conformance" --klamm "$klamm" --only folders/own-folder-and-back
}

# Sets `rust_src` to the sources of the standard library, for targets that are not installed.
fetch_rust_src() {
  rust_src=$(rustc --print sysroot)/lib/rustlib/src/rust/library
  [[ -d $rust_src ]] || rustup component add rust-src
}

# The scripts fetch PostgreSQL 18, MySQL, Kafka's worker and Debezium themselves.
capture_needs() {
  debian postgresql mariadb-server-core mariadb-client-core openssl procps
  debian_for mvn:maven
  system_python
}

# build_earlier COMMIT: sets `earlier` to that release's binary. It is built once, unless $KLAMM_EARLIER is that binary.
build_earlier() {
  if [[ -n ${KLAMM_EARLIER:-} && $("$KLAMM_EARLIER" --version) == *"($1"* ]]; then
    earlier=$KLAMM_EARLIER
    return
  fi

  local source=$tools/$1
  earlier=$source/target/debug/klamm
  [[ ! -x $earlier ]] || return 0
  mkdir -p "$source" && git archive "$1" | tar -x -C "$source"
  step env -C "$source" CARGO_TARGET_DIR=target KLAMM_COMMIT="$1" cargo build --locked --package klamm
}
