# Runs the parts of scripts/long-checks that have waited longest, and keeps their verdicts as an artifact.
# It also checks the dependencies for security advisories.
name: long

on:
  schedule:
    - cron: "17 1,13 * * *"
  workflow_dispatch:

permissions:
  contents: read

# Two runs would choose the same parts.
concurrency: long

jobs:
  advisories:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with:
          cache: advisories
      - run: scripts/check-licences --advisories

  oldest:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # Some parts make network namespaces, loop devices and containers of their own.
      options: --init --privileged
    timeout-minutes: 360
    steps:
      # The upgrades build an earlier release from the history.
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          cache: long
      - name: Fetch Strimzi, whose operators one part builds
        run: git clone --quiet --filter=blob:none https://github.com/strimzi/strimzi-kafka-operator "$RUNNER_TEMP/strimzi"
      # A cache cannot be overwritten, so each run saves a new one, and restores the latest.
      - uses: actions/cache/restore@v6
        with:
          path: /tmp/verdicts.md
          key: verdicts-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: verdicts-
      # The step ends before the job does, so that the verdicts are kept after a part that hangs, too.
      - run: STRIMZI_SOURCE=$RUNNER_TEMP/strimzi KLAMM_VERDICTS=/tmp/verdicts.md scripts/long-checks --oldest 150
        timeout-minutes: 335
      - if: always()
        uses: actions/cache/save@v6
        with:
          path: /tmp/verdicts.md
          key: verdicts-${{ github.run_id }}-${{ github.run_attempt }}
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: verdicts
          path: /tmp/verdicts.md
