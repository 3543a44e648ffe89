#!/bin/sh
# Builds the binary into DIR, the contents of the jar of version VERSION. GOOS and GOARCH select the system.
#
#   bundle.sh DIR VERSION
set -eu
scripts=$(dirname "$0")/../../../scripts
if [ "$2" != "$("$scripts/version.sh")" ]; then
  echo "bundle.sh: pom.xml has version $2: change it to the one in package.json" >&2
  exit 1
fi
rm -rf "$1/meridian-bin" # an earlier build may have been for another system
system=$("$scripts/dist.sh" "$1/META-INF")
dir=$1/meridian-bin/$system
mkdir -p "$dir"
mv "$1/META-INF/meridian" "$dir"
cksum <"$dir/meridian" | tr ' ' - >"$dir/checksum" # names the binary's directory in the cache
