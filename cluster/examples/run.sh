#!/usr/bin/env bash
# Runs the examples as a user would: from a clean directory, with the packages in bin/packages.
# Also runs the README's pytest example and the packages' own tests. A part whose tools cannot be
# installed is reported as skipped.
set -euo pipefail
cd "$(dirname "$0")"
packages=$PWD/../../bin/packages
install=$PWD/../../scripts/tools/install.sh
readme=$PWD/../../README.md
unset MERIDIAN_ENDPOINT

skipped=0
skip() {
  echo "--- SKIP: $1"
  skipped=$((skipped + 1))
}

go test -count=1 ./gotest
(cd ../testcontainers && go test -count=1 ./...) # only compiles unless MERIDIAN_IMAGE is set
[ -n "${MERIDIAN_IMAGE:-}" ] || skip "the Testcontainers example needs MERIDIAN_IMAGE"

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cp -r python node "$dir"
cp -r ../packages/python/tests "$dir/python"
cp -r ../packages/node/tests "$dir/node"

if wc -l python/recipes/*.py node/recipes/*.mjs | awk '$1 > 20 && $2 != "total"' | grep .; then
  echo "--- FAIL: a recipe is longer than 20 lines"
  exit 1
fi

# fails_without_handling FILE ERROR COMMAND... replaces the line of a recipe that has the comment
# "without handling: CODE" with CODE, and requires the test to fail with a message matching ERROR.
fails_without_handling() {
  local file=unhandled/${1##*/} output
  mkdir -p unhandled
  sed -E 's,^( *).*(#|//) without handling: (.*),\1\3,' "$1" >"$file"
  if output=$("${@:3}" "$file" 2>&1) || ! grep -Eq "$2" <<<"$output"; then
    printf '%s\n--- FAIL: without its handling, %s must fail with %s\n' "$output" "$1" "$2"
    exit 1
  fi
  echo "ok: $1 fails without its handling"
}
replica_error='NotFoundException|KMSInvalidStateException'

if python=$("$install" python boto3 pytest pip); then
  cd "$dir/python"
  "$python" -m pip install --quiet --no-deps --no-index --target site "$packages"/*.whl
  pytest=(env PYTHONPATH="$PWD/site" "$python" -m pytest -q --tb=line)
  sed -n '/^```python$/,/^```$/{/^```/!p}' "$readme" >test_readme.py
  "${pytest[@]}" test_readme.py # alone, so that pytest fails if the README has no test
  "${pytest[@]}" --tb=short test_orders.py recipes tests
  fails_without_handling recipes/test_region_outage.py KMSInternalException "${pytest[@]}"
  fails_without_handling recipes/test_throttling.py ThrottlingException "${pytest[@]}"
  fails_without_handling recipes/test_lost_response.py 'AssertionError: the retry created a second key' "${pytest[@]}"
  fails_without_handling recipes/test_wait_for_replica.py "$replica_error" "${pytest[@]}"
else
  skip "the Python examples need micromamba, or pip, pytest and boto3"
fi

if modules=$("$install" node); then
  # Node.js finds the AWS SDK in the parent directory, and the package under test in its own.
  ln -s "$modules" "$dir/node_modules"
  npm install --prefix "$dir/node/unpacked" --no-audit --no-fund --silent "$packages"/*.tgz
  cd "$dir/node"
  mv unpacked/node_modules .
  node=(node --test --test-reporter=spec)
  "${node[@]}" orders.test.mjs recipes/*.mjs tests/*.mjs
  fails_without_handling recipes/region-outage.test.mjs KMSInternalException "${node[@]}"
  fails_without_handling recipes/throttling.test.mjs ThrottlingException "${node[@]}"
  fails_without_handling recipes/lost-response.test.mjs 'the retry created a second key' "${node[@]}"
  fails_without_handling recipes/wait-for-replica.test.mjs "$replica_error" "${node[@]}"
else
  skip "the Node.js examples need npm, and the AWS SDK from its registry"
fi

echo "examples: $((4 - skipped)) passed, $skipped skipped"
