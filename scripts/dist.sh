#!/bin/sh
# Builds DIR/meridian reproducibly for distribution, with its licence notices, and prints its system,
# such as linux-amd64. GOOS and GOARCH select the system. make, pip and npm all build with this script.
# MERIDIAN_PREBUILT names the DIR of an earlier call, which is then copied: one link serves several packages.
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
if [ -n "${MERIDIAN_PREBUILT:-}" ]; then
  cp "$MERIDIAN_PREBUILT"/* "$dir"
  echo "$system"
  exit
fi

commit=$(scripts/commit.sh)
ldflags="-s -w -buildid= -X main.version=$version -X github.com/meridian-kms/meridian/cluster/cli.commit=$commit"

export CGO_ENABLED=0 GOWORK=off
GOFLAGS=$(MERIDIAN_DEBUG_BUILD='' scripts/goflags.sh)
export GOFLAGS
"$go" build -buildvcs=false -ldflags "$ldflags" -o "$dir/meridian" ./cmd/meridian
scripts/unpatched.sh "$dir/meridian"
GOOS='' GOARCH='' "$go" run ./scripts/notices -system "$system" -o "$dir" ./cmd/meridian
echo "$system"
