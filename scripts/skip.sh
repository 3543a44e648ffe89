#!/bin/sh
# Reports that a check cannot run because the machine lacks something, and fails: its target was asked for by name.
# Only a run of the whole gate, which sets TEST_MAY_SKIP, goes on, and adds the check to its closing list; see
# scripts/testresults.
#
#   skip.sh WHAT WHY
set -eu
outcome=fail label=FAIL
if [ -n "${TEST_MAY_SKIP:-}" ]; then
  outcome=skip label=SKIP
fi

echo "--- $label: $1: $2"
if [ -n "${TEST_RESULTS:-}" ]; then
  printf '%s\t%s\t%s\n' "$outcome" "$1" "$2" >>"$TEST_RESULTS"
fi
[ $outcome = skip ]
