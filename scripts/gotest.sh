#!/usr/bin/env bash
# Runs `go test` in the current directory under gotestsum, which prints each package as it finishes, and ends with the
# failures and the totals. scripts/testresults then records the outcomes, and prints how to rerun each failure.
#
#   gotest.sh ARGS...    the arguments of `go test`
#   gotest.sh --install  only downloads and builds the tools, so that a later run needs no network
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)

# The tools are built with the same flags whatever the tests need, so they are built once.
go_for_tools() {
  CGO_ENABLED=0 GOFLAGS=$("$root/scripts/goflags.sh") go -C "$root" "$@"
}

gotestsum=$(go_for_tools tool -modfile=scripts/tools/go.mod -n gotestsum)
if [ "${1:-}" = --install ]; then
  exit
fi

# Compiling, or one slow package, can be silent for minutes.
while sleep 30 >/dev/null 2>&1; do
  echo "still compiling or testing after $SECONDS s"
done &
ticker=$!
disown "$ticker" # or the shell reports its end
events=$(mktemp)
trap 'kill "$ticker" 2>/dev/null || true; rm -f "$events"' EXIT

status=0
"$gotestsum" --format pkgname --format-icons text --hide-summary skipped --jsonfile "$events" -- "$@" || status=$?
go_for_tools run ./scripts/testresults record "$@" <"$events"
exit $status
