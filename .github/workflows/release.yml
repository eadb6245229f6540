# Builds all artifacts with deploy/release.py, and builds and tests on macOS. It publishes nothing: the artifacts
# are attached to the run.
name: release

on:
  push:
    branches: [main]
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: 0
  KLAMM_COMMIT: ${{ github.sha }}

jobs:
  linux:
    runs-on: ubuntu-24.04
    # The image's shell comes from the builder's packages, and Debian's mirrors have them for both processors.
    container: rust:1.100-bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with:
          cache: release
      - run: apt-get install -y --no-install-recommends rpm
      - run: rustup target add x86_64-unknown-linux-musl aarch64-unknown-linux-musl
      - run: rustup component add llvm-tools
      - run: deploy/release.py
      - uses: actions/upload-artifact@v7
        with:
          name: linux
          path: dist
          compression-level: 0

  macos:
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: deploy/release.py --native archive wheel npm
      - uses: actions/upload-artifact@v7
        with:
          name: macos
          path: dist
          compression-level: 0
      - name: Test the wheel with a real client
        run: |
          python3 -m venv "$RUNNER_TEMP/python"
          "$RUNNER_TEMP/python/bin/pip" install confluent-kafka pytest dist/*.whl
          "$RUNNER_TEMP/python/bin/pytest" --noconftest proof/systems/deploy/users/orders.py
      - name: Test the libraries
        run: cargo test --locked -p klamm-log -p klamm-net -p klamm-client -p klamm-embedded -p klamm-streams
