#!/usr/bin/env bash
# Builds bin/meridian, without debug information unless MERIDIAN_DEBUG_BUILD is set.
#
#   build.sh [VERSION]
set -euo pipefail
cd "$(dirname "$0")/.."

go=${GO:-go}
version=${1:-$(scripts/version.sh --commit)}
export CGO_ENABLED=${CGO_ENABLED:-0}
GOFLAGS=$(scripts/goflags.sh)
export GOFLAGS
export GOGC=${GOGC:-400} # trades memory for about a tenth of the compiler's time

ldflags="-X main.version=$version -X github.com/meridian-kms/meridian/cluster/cli.commit=$(scripts/commit.sh)"
if [ -z "${MERIDIAN_DEBUG_BUILD:-}" ]; then
  ldflags="-s -w $ldflags"
fi

# show_progress TOTAL replaces the import paths that `go build -v` prints with a count after each tenth of
# TOTAL. Other lines, such as compiler errors, pass through.
show_progress() {
  local total=$1 compiled=0 line
  local step=$((total < 10 ? 1 : total / 10)) # bash 3.2 divides even in an operand that && skips
  while IFS= read -r line; do
    if [[ ! $line =~ ^[^[:space:]:#]+$ ]]; then
      printf '%s\n' "$line"
      continue
    fi
    compiled=$((compiled + 1))
    if ((total >= 100 && compiled % step == 0 && compiled <= total)); then
      echo "compiling package $compiled of $total"
    fi
  done
}

# Only a first build is long enough to need progress, so later ones do not spend time on counting.
total=0
if [ ! -e bin/meridian ]; then
  total=$("$go" list -deps -f '{{if .Stale}}{{.ImportPath}}{{end}}' ./cmd/meridian | wc -l)
fi
"$go" build -v -ldflags "$ldflags" -o bin/meridian ./cmd/meridian 2>&1 | show_progress $((total)) >&2
touch bin/meridian # go build keeps the modification time of an unchanged binary
