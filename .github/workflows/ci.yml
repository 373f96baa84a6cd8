name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      full:
        description: Run the full tier instead of the gate
        type: boolean

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  # One job, because the phases share their build.
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.full && 240 || 90 }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The full tier builds old releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The cache's files belong to root, so the action gets them as an archive.
      - uses: actions/cache@v5
        id: cache
        with:
          path: ~/octelium-ci.tar
          key: ${{ inputs.full && 'full' || 'gate' }}-ubuntu-24.04-rust-${{ env.RUSTUP_TOOLCHAIN }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.python-version', '.cargo/**', '.ci/**') }}
      - name: Unpack the cache
        if: steps.cache.outputs.cache-hit == 'true'
        run: sudo tar -xf ~/octelium-ci.tar --numeric-owner -C /var/cache && rm -f ~/octelium-ci.tar
      - name: Run all phases
        run: >-
          sudo --preserve-env=RUSTUP_TOOLCHAIN env "PATH=$PATH" "RUSTUP_HOME=$(rustup show home)" XDG_CACHE_HOME=/var/cache
          .ci/run ${{ inputs.full && 'full' || '' }}
      - name: Pack the cache
        if: steps.cache.outputs.cache-hit != 'true'
        run: sudo tar -cf ~/octelium-ci.tar --numeric-owner --remove-files -C /var/cache octelium-ci

  # The tests need Linux, so this only keeps the other systems compiling.
  check:
    strategy:
      matrix:
        include:
          - {runner: macos-15, packages: -p octelium-node -p octelium-cli}
          - {runner: windows-2025, packages: -p octelium-cli}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    env:
      AWS_LC_SYS_PREBUILT_NASM: "1"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install ${{ env.RUSTUP_TOOLCHAIN }} --profile minimal
      - run: cargo check --locked ${{ matrix.packages }}
