#!/bin/sh
# Reports that a check was skipped. In CI, it also adds the check to the closing list; see scripts/testlog.
#
#   skip.sh WHAT WHY
set -eu
echo "--- SKIP: $1: $2"
if [ -n "${TEST_RESULTS:-}" ]; then
  printf 'skip\t%s\t%s\n' "$1" "$2" >>"$TEST_RESULTS"
fi
