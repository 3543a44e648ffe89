#!/bin/sh
# Reports that a check was skipped because the machine lacks something. In CI, it also adds the check to the
# closing list; see scripts/testresults.
#
# GitHub's runners can install everything, so there a missing tool is a failure. Otherwise a broken
# installation would leave the workflow green without running the check.
#
#   skip.sh WHAT WHY
set -eu
outcome=skip label=SKIP
if [ "${GITHUB_ACTIONS:-}" = true ]; then
  outcome=fail label=FAIL
fi

echo "--- $label: $1: $2"
if [ -n "${TEST_RESULTS:-}" ]; then
  printf '%s\t%s\t%s\n' "$outcome" "$1" "$2" >>"$TEST_RESULTS"
fi
[ $outcome = skip ]
