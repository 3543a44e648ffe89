#!/usr/bin/env bash
# fuzz.sh [TIME] runs each fuzz target of the module for TIME (default 10s) and stops at the first
# failure. Go saves the failing input under the package's testdata/fuzz; commit it with the fix.
set -euo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0

time=${1:-10s}
targets=$(git ls-files -co --exclude-standard '*_test.go' |
  xargs grep -H '^func Fuzz[A-Z]' | sed -E 's|/[^/]*_test\.go:func (Fuzz[A-Za-z0-9_]*).*| \1|' | sort -u) || true
if [ -z "$targets" ]; then
  echo "fuzz.sh: no fuzz targets found; check the pattern in this script" >&2
  exit 1
fi

# only_out_of_time reports whether a run failed only because -fuzztime expired, which `go test -fuzz`
# can report as a failure on a busy machine. A real failure always names its input.
only_out_of_time() {
  grep -q '^ *context deadline exceeded$' "$1" && ! grep -Eq 'Failing input written|seed corpus entry|panic:' "$1"
}

output=$(mktemp)
trap 'rm -f "$output"' EXIT
echo "fuzz.sh: $(wc -l <<<"$targets") targets, $time each"
while read -r dir target; do
  # Without -fuzzminimizetime, minimizing one interesting input can use up the whole run.
  echo "fuzz.sh: $dir $target"
  if go test -vet=off -run '^$' -fuzz "^$target\$" -fuzztime "$time" -fuzzminimizetime 100x "./$dir" </dev/null >"$output" 2>&1; then
    grep -E '^fuzz: elapsed' "$output" | tail -n 1 || true
  elif only_out_of_time "$output"; then
    echo "fuzz.sh: $target: time limit reached during an iteration; no failure found"
  else
    cat "$output"
    exit 1
  fi
done <<<"$targets"
