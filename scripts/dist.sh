#!/bin/sh
# Builds DIR/meridian reproducibly for distribution, with its licence notices, and prints its system,
# such as linux-amd64. GOOS and GOARCH select the system. make, pip and npm all build with this script.
# MERIDIAN_COMMIT names the commit of a source tree that has no .git.
#
#   dist.sh DIR [VERSION]
set -eu
go=${GO:-go}
if ! command -v "$go" >/dev/null; then
  echo "building Meridian needs Go: install it, or use a prebuilt package" >&2
  exit 1
fi
mkdir -p "$1"
dir=$(cd "$1" && pwd)
cd "$(dirname "$0")/.."
version=${2:-$(scripts/version.sh)}
system=$("$go" env GOOS)-$("$go" env GOARCH)

# Go's own VCS information would count the untracked files that package managers leave as changes.
commit=${MERIDIAN_COMMIT:-}
if [ -z "$commit" ] && [ -e .git ]; then
  commit=$(git describe --always --dirty --abbrev=40 --exclude '*' || true)
fi
ldflags="-s -w -buildid= -X main.version=$version -X github.com/meridian-kms/meridian/cluster/cli.commit=$commit"

export CGO_ENABLED=0 GOWORK=off
GOFLAGS=$(MERIDIAN_DEBUG_BUILD='' scripts/goflags.sh)
export GOFLAGS
"$go" build -buildvcs=false -ldflags "$ldflags" -o "$dir/meridian" ./cmd/meridian
scripts/unpatched.sh "$dir/meridian"
GOOS='' GOARCH='' "$go" run ./scripts/notices -system "$system" -o "$dir" ./cmd/meridian
echo "$system"
