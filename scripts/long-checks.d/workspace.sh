# shellcheck shell=bash
# The sources and the manual as a whole.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# The tests that are marked `ignore`: they take minutes without optimisation, or mount a volume.
workspace/ignored-tests() { step some_tests may_mount cargo test --locked --workspace --tests -- --ignored --skip every_api_bears; }

# The property tests of the coordinators, each round with new cases. fastavro judges those of Avro.
workspace/property-tests() {
  local cases=$CARGO_TARGET_DIR/tmp/avro-cases.jsonl
  mkdir -p "${cases%/*}" && rm -f "$cases"
  KLAMM_AVRO_CASES=$cases step some_tests cargo test --locked --package klamm-formats --test main -- --ignored values::seeded
  system_python
  step python3 -m schemas.avro_resolution "$cases"

  for _ in {1..20}; do
    step some_tests cargo test --locked --package klamm-coordinator --test main -- --include-ignored shard::
  done

  # Topologies with windows behind repartition topics, live and on a backlog, through kills.
  local first=${FIRST_SEED:-$(date +%s)}
  STREAMS_LIVE_SEEDS=$first..$((first + 40)) step some_tests cargo test --locked --package klamm-streams --test main -- same_answer::
}

# Every fuzz target under libFuzzer, for $FUZZ_SECONDS each. A finding does not keep the other targets from running.
workspace/fuzz() {
  local file target options status=0
  debian_for c++:g++
  for file in proof/fuzz/targets/*.rs; do
    target=$(basename "$file" .rs)
    case $target in
      # These decompress, and zstd asks for the window that a frame names.
      compression | record_batches | avro | protobuf | binlog | backup_manifests | iceberg_manifests) options=(-malloc_limit_mb=300) ;;
      *) options=() ;;
    esac
    step proof/fuzz/run.sh "$target" "${FUZZ_SECONDS:-60}" "${options[@]}" || status=1
  done
  return $status
}

# Plain `cargo test` with a profile, a proxy, few file descriptors and a nearly full disk. Needs root.
workspace/isolation() { step scripts/test-isolation; }

# Type-checks the binary without the optional connectors, and with each of them alone.
workspace/features() {
  local feature
  for feature in '' avro iceberg mongodb mysql objects parquet postgres redis sqlite; do
    step cargo check --locked --package klamm --no-default-features --features "$feature"
  done
}

# The tests with the system calls that macOS gets.
workspace/portable-syscalls() { step scripts/test --workspace --features klamm-system/portable; }

# Type-checks the binary and the libraries for macOS. Zig brings its C headers. Nothing is linked.
workspace/macos() {
  fetch_rust_src
  python_with zig deploy/requirements.txt
  RUSTC_BOOTSTRAP=1 __CARGO_TESTS_ONLY_SRC_ROOT=$rust_src CARGO_INCREMENTAL=0 \
    step cargo-zigbuild check --locked -Zbuild-std --target aarch64-apple-darwin -p klamm -p klamm-streams -p klamm-embedded --target-dir "$tools/macos"
}

workspace/rustdoc() { RUSTDOCFLAGS='-D warnings' step cargo doc --workspace --no-deps --locked; }

# The README's two commands with empty caches.
workspace/fresh-clone() {
  debian kcat
  step scripts/test-fresh-clone
}

# Each tutorial, followed from its page with the usual client of its language.
workspace/tutorials() {
  debian jq procps
  debian_for initdb:postgresql javac:default-jdk-headless mvn:maven
  conda_for go:go npm:nodejs
  system_python
  build
  KLAMM=$debug/klamm step python3 -m harness tutorials
}
