#!/usr/bin/env bash
# Builds the wheel, the npm tarball and the jar in DIR, for the system in GOOS and GOARCH. All contain the
# binary, so they install without Go. There is no source distribution: it would lack the Go code.
#
#   packages.sh DIR
set -euo pipefail
mkdir -p "$1"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")/.."

temp=$(mktemp -d)
trap 'rm -rf "$temp"' EXIT
system=$(scripts/dist.sh "$temp/built")
export MERIDIAN_PREBUILT=$temp/built

if python=$(scripts/tools/install.sh python pip hatchling); then
  pip_wheel=("$python" -m pip wheel --no-build-isolation)
else
  pip_wheel=(python3 -m pip wheel) # downloads hatchling
fi
"${pip_wheel[@]}" --quiet --no-deps --wheel-dir "$out" ./cluster/packages/python

# The tarball is packed from a copy whose package.json names one platform and has no build script.
stage=$temp/npm
mkdir -p "$stage/cluster/packages"
cp -r cluster/packages/node "$stage/cluster/packages"
cp package.json LICENSE cluster/packages/node/README.md "$stage"
scripts/dist.sh "$stage/bin/npm" >/dev/null
arch=${system#*-}
root=$PWD
cd "$stage"
npm pkg delete scripts
npm pkg set --json os="[\"${system%-*}\"]" cpu="[\"${arch/amd64/x64}\"]"
tarball=$(npm pack --silent)
mv "$tarball" "$out/${tarball%.tgz}-$system.tgz"

cd "$root"
if scripts/tools/install.sh java; then
  scripts/tools/mvn.sh --quiet --file cluster/packages/java package
  name=meridian-kms-$(scripts/version.sh)
  cp "bin/java/$name.jar" "$out/$name-$system.jar"
  mkdir -p "$out/sources" # not beside the jar, which users select with *.jar
  cp "bin/java/$name-sources.jar" "$out/sources"
else
  echo "packages.sh: left out the jar, which needs JDK 17 and Maven" >&2
fi
