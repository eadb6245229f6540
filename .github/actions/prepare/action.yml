name: prepare
description: Installs what the checks need in Rust's image, and restores the dependencies of an earlier run.

inputs:
  cache:
    description: The name of the cache. Jobs that build with different profiles need different ones.
    required: true

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update && apt-get install -y --no-install-recommends zstd
        rustup component add clippy rustfmt
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    # Debian's own versions of these are too old.
    - shell: bash
      run: |
        micromamba create -q -y -p /opt/languages -c conda-forge \
          "python=$(cat .python-version)" openjdk=25 maven nodejs=26
        echo /opt/languages/bin >>"$GITHUB_PATH"
    - uses: actions/setup-go@v7
      with:
        go-version: '1.27'
        cache: false
    # Keeps the downloaded and compiled dependencies, and none of Klamm's own crates.
    # `scripts/long-checks workspace/fresh-clone` proves that the build needs no cache.
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
        save-if: ${{ github.ref == 'refs/heads/main' }}
    # Apache Kafka, the databases and the foreign clients. The files in the key name their versions.
    - if: inputs.cache == 'tests' || inputs.cache == 'long'
      uses: actions/cache@v6
      with:
        path: ~/.cache/klamm-peers
        key: peers-${{ inputs.cache }}-${{ hashFiles('proof/peers/**', 'proof/systems/harness/**') }}
