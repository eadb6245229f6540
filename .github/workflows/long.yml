# Runs the parts of .ci/long that have waited longest, and commits their verdicts to proof/verdicts.md.
# It also checks the dependencies for security advisories.
name: long

on:
  schedule:
    - cron: "17 1,13 * * *"
  workflow_dispatch:

permissions:
  contents: write

# Two runs would choose the same parts.
concurrency: long

jobs:
  advisories:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    permissions:
      contents: read
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
        with:
          cache: advisories
      - run: .ci/licences --advisories

  oldest:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # Some parts make network namespaces, loop devices and containers of their own.
      options: --init --privileged
    timeout-minutes: 360
    steps:
      # The upgrades build an earlier release from the history.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          cache: long
      - name: Fetch Strimzi, whose operators one part builds
        run: git clone --quiet --filter=blob:none https://github.com/strimzi/strimzi-kafka-operator "$RUNNER_TEMP/strimzi"
      # The step ends before the job does, so that the verdicts are committed after a part that hangs, too.
      - run: STRIMZI_SOURCE=$RUNNER_TEMP/strimzi .ci/long --oldest 150
        timeout-minutes: 335
      - if: always()
        shell: bash
        run: |
          git config user.name "$GITHUB_WORKFLOW"
          git config user.email "$GITHUB_WORKFLOW@localhost"
          source .ci/parts.sh
          commit_verdicts
          git pull --rebase --autostash
          git push
