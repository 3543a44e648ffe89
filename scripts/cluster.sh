#!/usr/bin/env bash
# Runs bin/meridian with the given arguments, rebuilding it first if a source file is newer.
#
#   scripts/cluster.sh up --detach
set -eu

here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
program=$here/bin/meridian
simulator=$here/bin/meridian-simulator

stale() {
    [ ! -x "$1" ] && return 0
    [ -n "$(cd "$here" && find . -path ./.git -prune -o -path ./.meridian -prune -o \
        -type f \( -name '*.go' ! -name '*_test.go' -o -name '*.go.txt' -o -name go.mod -o -name go.sum \
        -o -name '*.json' ! -name 'meridian-seed-*' \) -newer "$1" -print -quit)" ]
}

if [ -n "${MERIDIAN_DEBUG_BUILD:-}" ] || stale "$program"; then
    echo "building bin/meridian" >&2
    CGO_ENABLED=0 "$here/scripts/build.sh" || exit 1
fi
simulates=' --(simulate|replay)[ =]'
if [[ " $* " =~ $simulates ]] && stale "$simulator"; then
    echo "building bin/meridian-simulator, which takes a few minutes the first time" >&2
    (cd "$here" && CGO_ENABLED=0 GOFLAGS=$(scripts/goflags.sh) \
        go run ./scripts/simgo build -o "$simulator" ./cluster/internal/tools/simulator/worker) || exit 1
    touch "$simulator"
fi
exec "$program" "$@"
