#!/usr/bin/env bash
# unchanged.sh COMMAND… runs a command and fails if it modifies or creates a file in the work tree.
# It compares checksums before and after, so existing uncommitted changes do not matter.
set -euo pipefail
cd "$(dirname "$0")/.."

state() {
  git ls-files -co --exclude-standard -z | sort -z | while IFS= read -r -d '' file; do
    if [ -f "$file" ]; then printf '%s\0' "$file"; fi
  done | xargs -0 sha256sum
}

if [ $# -eq 0 ]; then
  echo "usage: unchanged.sh COMMAND…" >&2
  exit 2
fi
before=$(state)
"$@"
if ! difference=$(diff <(echo "$before") <(state)); then
  echo "unchanged.sh: '$*' changed these out-of-date files; commit the new versions:" >&2
  sed -nE 's/^[<>] [0-9a-f]{64}  /  /p' <<<"$difference" | sort -u >&2
  exit 1
fi
