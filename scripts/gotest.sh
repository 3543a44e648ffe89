#!/usr/bin/env bash
# Runs `go test` in the current directory under gotestsum, which prints each package as it finishes, and ends with the
# failures and the totals. scripts/testresults then records the outcomes, and prints how to rerun each failure.
#
#   gotest.sh ARGS...    the arguments of `go test`; with -v, it prints the tests' logs too
#   gotest.sh --install  only downloads and builds the tools, so that a later run needs no network
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)

gotestsum=$("$root/scripts/tools/install.sh" go gotestsum)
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

format=pkgname
if [[ " $* " == *" -v "* ]]; then
  format=standard-verbose
fi

# The compiler and the linker are short-lived, and most runs of them need no garbage collection.
status=0
"$gotestsum" --format $format --format-icons text --hide-summary skipped --jsonfile "$events" \
  -- -toolexec 'env GOGC=off GOMEMLIMIT=1GiB' "$@" || status=$?
# The tool is built with the same flags whatever the tests need, so it is built once.
CGO_ENABLED=0 GOFLAGS=$("$root/scripts/goflags.sh") go -C "$root" run ./scripts/testresults record "$@" <"$events"
exit $status
