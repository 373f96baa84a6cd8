name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  full:
    uses: ./.github/workflows/ci.yml
    with:
      full: true

  build:
    needs: full
    strategy:
      matrix:
        include:
          # The packages need the glibc of the system that builds them, and that of 24.04 is too new for Debian 12.
          - {system: linux-amd64, runner: ubuntu-22.04}
          - {system: linux-arm64, runner: ubuntu-22.04-arm}
          - {system: macos-arm64, runner: macos-15}
          - {system: windows-amd64, runner: windows-2025}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    defaults:
      run:
        shell: bash
    env:
      SYSTEM: ${{ matrix.system }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Build the packages, image and chart
        if: runner.os == 'Linux'
        run: |
          packaging/release "$GITHUB_REF_NAME"
          packaging/smoke target/packaged/release
      - name: Build the three programs
        if: runner.os == 'macOS'
        run: |
          cargo install --locked --no-track --target-dir target --root target/stage --path node
          cargo install --locked --no-track --target-dir target --root target/stage --path cli
          packaging/smoke target/stage/bin
      - name: Build the clients
        if: runner.os == 'Windows'
        env:
          # Otherwise AWS-LC needs NASM.
          AWS_LC_SYS_PREBUILT_NASM: "1"
        run: |
          cargo install --locked --no-track --root target/stage --path cli
          target/stage/bin/octeliumctl explain service.spec
          target/stage/bin/octelium --version
      - name: Pack the programs
        if: runner.os != 'Linux'
        run: |
          name=octelium-${GITHUB_REF_NAME#v}-$SYSTEM
          mkdir -p target/packages "target/$name"
          cp target/stage/bin/* LICENSE api/catalog/LICENSE.* "target/$name"
          tar -czf "target/packages/$name.tar.gz" -C target "$name"
      - uses: actions/upload-artifact@v6
        with:
          name: part-${{ matrix.system }}
          path: target/packages
          if-no-files-found: error
          compression-level: 0
          retention-days: 1

  collect:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          pattern: part-*
          path: target/parts
      - name: Join the images, and write the checksums
        run: packaging/collect target/packages target/parts/*
      - uses: actions/upload-artifact@v6
        with:
          name: octelium-${{ github.ref_name }}
          path: target/packages
          if-no-files-found: error
          compression-level: 0
