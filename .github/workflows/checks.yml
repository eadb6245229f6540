# Runs the checks of every change on Linux. Each job of .ci/run has a build of its own, and so a machine of its own.
name: checks

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  linux:
    name: ${{ matrix.job }}
    strategy:
      fail-fast: false
      matrix:
        job: [lints, simulation, tests]
    runs-on: ubuntu-24.04
    container:
      # .ci/run installs Debian's packages.
      image: rust:1.100-bookworm
      # The tests of a full disk mount a small volume. An init process reaps the servers that tests kill.
      options: --init --cap-add SYS_ADMIN --security-opt apparmor=unconfined
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.job }}
      - run: .ci/run ${{ matrix.job }}
      - if: failure() && matrix.job == 'tests'
        uses: actions/upload-artifact@v7
        with:
          name: conformance-transcripts
          path: target/conformance
