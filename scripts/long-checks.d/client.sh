# shellcheck shell=bash
# The Rust client, and the commands that are built on it.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# A developer's everyday commands between a Klamm and an Apache Kafka with authentication.
client/commands() {
  debian curl iproute2
  debian_for mvn:maven
  system_python
  build_klamm
  KLAMM=$klamm step python3 -m harness daily
}

# A million records through `produce` and `consume`, beside kcat. It needs an idle machine.
client/command-speed() {
  debian kcat
  build_optimised
  KLAMM=$optimised step python3 -m daily.speed
}

# The client's CPU and latency beside those of the rdkafka crate. The latencies need an idle machine.
client/speed() {
  debian make g++
  build_optimised
  step cargo run --release --manifest-path proof/client-bench/Cargo.toml --target-dir "$tools/client-bench" -- "$optimised"
}

# Type-checks the client for Windows, in the same way.
client/windows() {
  fetch_rust_src
  python_with zig deploy/requirements.txt
  RUSTC_BOOTSTRAP=1 __CARGO_TESTS_ONLY_SRC_ROOT=$rust_src CARGO_INCREMENTAL=0 \
    step cargo-zigbuild check --locked -Zbuild-std --target x86_64-pc-windows-gnu -p klamm-client --features pkcs12,oauth,metrics --target-dir "$tools/windows"
}
