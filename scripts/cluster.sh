#!/usr/bin/env bash
# Runs bin/meridian with the given arguments, rebuilding it first if a source or an embedded file is newer.
#
#   scripts/cluster.sh up --detach
set -eu

here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
program=$here/bin/meridian
simulator=$here/bin/meridian-simulator

# find_sources EXPRESSION... applies an expression of find to the Go files, except tests.
find_sources() {
    find . \( -name '.?*' -o -path ./bin \) -prune -o -name '*.go' ! -name '*_test.go' "$@"
}

# inputs_newer_than FILE prints the sources and the embedded files that have changed since FILE was built.
inputs_newer_than() {
    find go.mod go.sum package.json -newer "$1"
    find_sources -newer "$1" -print
    find_sources -exec grep -H '^//go:embed ' {} + | while read -r match patterns; do
        # The patterns are unquoted, so that the shell expands them. One without a match counts as a change.
        (cd "$(dirname "${match%%:*}")" && find $patterns -newer "$1" 2>&1)
    done
}

stale() {
    [ ! -x "$1" ] || [ -n "$(cd "$here" && inputs_newer_than "$1")" ]
}

# The simulator is always built together with the program, which warns if their commits differ.
build_simulator=false
simulates=' --(simulate|replay)[ =]'
if [[ " $* " =~ $simulates ]] && { stale "$simulator" || stale "$program" || [ "$program" -nt "$simulator" ]; }; then
    build_simulator=true
fi

if [ -n "${MERIDIAN_DEBUG_BUILD:-}" ] || $build_simulator || stale "$program"; then
    echo "building bin/meridian" >&2
    CGO_ENABLED=0 "$here/scripts/build.sh" || exit 1
fi
if $build_simulator; then
    echo "building bin/meridian-simulator, which takes a few minutes the first time" >&2
    (cd "$here" && CGO_ENABLED=0 GOFLAGS=$(scripts/goflags.sh) \
        go run ./scripts/simgo build -ldflags "-X main.commit=$(scripts/commit.sh)" -o "$simulator" \
        ./cluster/chaos/simulator/worker) || exit 1
    touch "$simulator"
fi
exec "$program" "$@"
