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
    # The packages need the glibc of the system that builds them, and that of 24.04 is too new for Debian 12.
    runs-on: ubuntu-22.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Build the packages, image, chart and checksums
        run: packaging/release "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v6
        with:
          name: octelium-${{ github.ref_name }}
          path: target/packages
          if-no-files-found: error
          compression-level: 0
