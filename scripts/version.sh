#!/bin/sh
# Prints the version of all artifacts, such as 1.2.3. It is kept in package.json, because npm can
# read it nowhere else. With --commit, it appends the commit, as in 1.2.3+35bdf0a1-dirty, to tell
# development builds apart.
set -eu
cd "$(dirname "$0")/.."

version=$(sed -n 's/^  "version": "\(.*\)",$/\1/p' package.json)
if [ -z "$version" ]; then
  echo "version.sh: package.json has no version" >&2
  exit 1
fi
if [ "${1:-}" = --commit ] && [ -e .git ] && command -v git >/dev/null; then
  version=$version+$(git describe --always --dirty --exclude '*')
fi
echo "$version"
