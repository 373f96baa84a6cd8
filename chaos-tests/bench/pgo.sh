#!/usr/bin/env bash
# Builds the packages with what the compiler learned from a node under load (profile-guided optimisation), and prints how much
# CPU their node uses beside that of a build without a profile.
#
#     chaos-tests/bench/pgo.sh [OPTION…]     the options are those of packaging/build, such as --fast
#
# The packages go to target/packages, and their programs to target/pgo/release. ROUNDS (default 10) sets the rounds of the comparison;
# 0 leaves it out. Needs what packaging/train and packaging/build need.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

fail() { echo "pgo: $*" >&2; exit 1; }
step() { echo "pgo: $SECONDS s: $*" >&2; }
cargo() { (cd "$root" && command cargo "$@"); }

case ${1:-} in -h | --help) sed -n '2,/^set/s/^# \?//p' "${BASH_SOURCE[0]}"; exit ;; esac
rounds=${ROUNDS:-10}
[[ $rounds =~ ^[0-9]+$ ]] || fail "ROUNDS is not a number: $rounds"
command -v objcopy >/dev/null || fail "there is no objcopy: install binutils"
target=$(cargo metadata --format-version=1 --no-deps | python3 -c 'import json, sys; print(json.load(sys.stdin)["target_directory"])')
out=$target/pgo

step "training"
"$root/packaging/train" "$out/node.profdata"

if [ "$rounds" -gt 0 ]; then
    step "building the plain node"
    "$root/packaging/compile" "$target/packaged"
fi

step "building the optimised node"
"$root/packaging/compile" "$out" --profile-use "$out/node.profdata"
[ "$(readelf --wide --sections "$out/release/octelium-node" | grep -c __llvm_prf)" = 0 ] || fail "the optimised node is still instrumented"

step "packing"
"$root/packaging/build" --binaries "$out/release" "$@"

if [ "$rounds" -gt 0 ]; then
    step "comparing"
    "$root/chaos-tests/bench/pgo.py" compare "$out/release" "$target/packaged/release" --rounds "$rounds"
fi
step "done"
