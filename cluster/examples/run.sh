#!/usr/bin/env bash
# Runs the examples as a user would: from a clean directory, with the packages in bin/packages.
# An example whose tools are not installed is reported as skipped.
set -euo pipefail
cd "$(dirname "$0")"
packages=$PWD/../../bin/packages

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

python=
for each in python3 /usr/bin/python3; do
  if "$each" -c 'import boto3, pytest' 2>/dev/null && "$each" -m pip --version >/dev/null 2>&1; then python=$each; break; fi
done
if [ -n "$python" ]; then
  cd "$dir/python"
  "$python" -m pip install --quiet --no-deps --target site "$packages"/*.whl
  PYTHONPATH=site "$python" -m pytest -q test_orders.py
else
  skip "the pytest example needs pip, pytest and boto3"
fi

if command -v npm >/dev/null; then
  cd "$dir/node"
  if npm install --no-audit --no-fund --silent; then
    npm install --no-audit --no-fund --silent --no-save "$packages"/*.tgz
    npm test --silent
  else
    skip "the Node.js example needs the AWS SDK, which npm could not install"
  fi
else
  skip "the Node.js example needs npm"
fi

echo "examples: $((4 - skipped)) passed, $skipped skipped"
