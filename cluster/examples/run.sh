#!/usr/bin/env bash
# Runs the examples as a user would: from a clean directory, with the packages in bin/packages.
# An example whose tools are not installed is reported as skipped.
set -euo pipefail
cd "$(dirname "$0")"
packages=$PWD/../../bin/packages

go test -count=1 ./gotest
(cd ../testcontainers && go test -count=1 ./...) # only compiles unless MERIDIAN_IMAGE is set

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cp -r python node "$folder"

python=
for each in python3 /usr/bin/python3; do
  if "$each" -c 'import boto3, pytest' 2>/dev/null && "$each" -m pip --version >/dev/null 2>&1; then python=$each; break; fi
done
if [ -n "$python" ]; then
  cd "$folder/python"
  "$python" -m pip install --quiet --no-deps --target site "$packages"/*.whl
  PYTHONPATH=site "$python" -m pytest -q test_orders.py
else
  echo "left out: the example for pytest needs pip, pytest and boto3"
fi

if command -v npm >/dev/null; then
  cd "$folder/node"
  if npm install --no-audit --no-fund --silent; then
    npm install --no-audit --no-fund --silent --no-save "$packages"/*.tgz
    npm test --silent
  else
    echo "left out: the example for Node.js needs AWS's SDK, which npm cannot install here"
  fi
else
  echo "left out: the example for Node.js needs npm"
fi
