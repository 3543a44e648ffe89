#!/bin/sh
# Prints the commit of the source tree, with "-dirty" if it has changes, or nothing if it is unknown.
# MERIDIAN_COMMIT names the commit of a tree that has no .git.
#
# Go's own VCS information is missing in a Git worktree, and counts the untracked files that package
# managers leave as changes.
set -eu
cd "$(dirname "$0")/.."

if [ -n "${MERIDIAN_COMMIT:-}" ]; then
  echo "$MERIDIAN_COMMIT"
elif [ -e .git ]; then
  git describe --always --dirty --abbrev=40 --exclude '*' || true
fi
