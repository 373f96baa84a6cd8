name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"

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
          - {system: linux-amd64, runner: ubuntu-24.04}
          - {system: linux-arm64, runner: ubuntu-24.04-arm}
          - {system: macos-arm64, runner: macos-15}
          - {system: windows-amd64, runner: windows-2025}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    defaults:
      run:
        shell: bash
    env:
      SYSTEM: ${{ matrix.system }}
      # Programs need the glibc that they are linked with. This image has the version in packaging/glibc.
      OLDEST_LINUX: ubuntu:22.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component llvm-tools
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      # The last step takes over 9 GiB. A public repository's runners have 16 GB; a private one must name larger runners above.
      - name: Build the programs on the oldest Linux
        if: runner.os == 'Linux'
        run: |
          docker run --rm --volume "$PWD:/source" --volume "$(rustc --print sysroot):/rust:ro" --workdir /source "$OLDEST_LINUX" bash -ec "
            apt-get update -qq
            DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends build-essential ca-certificates nghttp2-client openssl python3
            export PATH=/rust/bin:\$PATH
            packaging/train target/node.profdata
            packaging/compile target/packaged --profile-use target/node.profdata
            chown -R $(id -u):$(id -g) target"
          packaging/glibc target/packaged/release/{octelium-node,octeliumctl,octelium}
      # The image takes its libraries and CA roots from the runner, whose system gets security updates for longer.
      - name: Build the packages, image and chart
        if: runner.os == 'Linux'
        run: |
          packaging/release --binaries target/packaged/release "$GITHUB_REF_NAME"
          packaging/smoke target/packaged/release
      - name: Check that the oldest Linux has the package's dependencies
        if: runner.os == 'Linux'
        run: >-
          docker run --rm --volume "$PWD/target/packages:/packages:ro" "$OLDEST_LINUX"
          bash -ec 'apt-get update -qq; apt-get install --simulate /packages/octelium_*.deb'
      - name: Build the three programs
        if: runner.os == 'macOS'
        env:
          # The runner has 7 GB of memory, which is too little to optimize the node as a whole.
          CARGO_PROFILE_RELEASE_LTO: "off"
          # The largest crates take over 3 GiB each.
          CARGO_BUILD_JOBS: "1"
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
        run: python packaging/archive "$SYSTEM" target/stage/bin
      - uses: actions/upload-artifact@v6
        with:
          name: part-${{ matrix.system }}
          path: target/packages
          if-no-files-found: error
          compression-level: 0
          retention-days: 1

  # The jobs that run the dependencies' code can neither sign nor publish.
  sign:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/tools/signing cosign
      - uses: actions/download-artifact@v6
        with:
          pattern: part-*
          path: target/parts
      - name: Join the images, and write the checksums
        run: packaging/collect target/packages target/parts/*
      - run: packaging/sign --keyless target/packages
      - uses: actions/upload-artifact@v6
        with:
          name: octelium-${{ github.ref_name }}
          path: target/packages
          if-no-files-found: error
          compression-level: 0

  publish:
    needs: sign
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
      id-token: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install cosign and ORAS
        run: |
          .ci/tools/signing cosign oras
          printf '%s\n' "$PWD"/target/tools/{cosign,oras}/bin >>"$GITHUB_PATH"
      - uses: actions/download-artifact@v6
        with:
          name: octelium-${{ github.ref_name }}
          path: target/packages
      - run: packaging/verify --repository "$GITHUB_REPOSITORY" target/packages
      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      # The provenance names the image's digest, and skopeo refuses to copy this index unchanged.
      - name: Push and sign the image and the chart
        run: |
          version=${GITHUB_REF_NAME#v}
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          oras cp --from-oci-layout "target/packages/octelium-image-$version.oci.tar:$version" "$image:$version"
          helm push "target/packages/octelium-$version.tgz" "oci://$image/charts"
          for name in "$image" "$image/charts/octelium"; do
            cosign sign --yes "$name@$(oras resolve "$name:$version")"
          done
      # This comes last, so that a release never names an image that isn't there.
      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          manual=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs/src
          gh release create "$GITHUB_REF_NAME" target/packages/* --verify-tag --prerelease=${{ contains(github.ref_name, '-') }} \
            --notes "See how to [verify and install]($manual/install.md) these files, and how to [upgrade]($manual/upgrading.md)."
