#!/usr/bin/env bash
# unformatted.sh lists the Go files that gofumpt would change, and fails if there are any.
set -euo pipefail
cd "$(dirname "$0")/.."

gofumpt=$(scripts/tools/install.sh go gofumpt)
files=$("$gofumpt" -l .)
if [ -n "$files" ]; then
  echo "these files are not formatted; run make format:" >&2
  echo "$files" >&2
  exit 1
fi
