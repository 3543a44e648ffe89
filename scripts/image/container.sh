#!/usr/bin/env bash
# Builds the full image, loads the minimal one of `make image`, and tests both under Podman. Arguments go
# to `go test`. As root on Debian it installs the missing tools; otherwise it reports a skip.
#
# No container registry is needed: the base images are made from Debian's packages and the local Go
# toolchain. They stay in Podman's storage for later runs; see podman.sh.
set -euo pipefail
cd "$(dirname "$0")/../.."
podman=scripts/image/podman.sh
debian=localhost/meridian-debian:13
golang=localhost/meridian-golang:latest
export CGO_ENABLED=0 # a test binary runs in the minimal image, which has no libc
export MERIDIAN_TEST_SIZE=long MERIDIAN_IMAGE=localhost/meridian:latest MERIDIAN_FULL_IMAGE=localhost/meridian-full:latest

skip() {
  scripts/skip.sh "make container" "$1"
  exit 0
}

install_tools() {
  local packages=(podman runc netavark aardvark-dns iptables iproute2 mmdebstrap debian-archive-keyring)
  dpkg -s "${packages[@]}" >/dev/null 2>&1 && return
  apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${packages[@]}"
}

make_base_images() {
  $podman podman image exists $golang && return
  mmdebstrap --quiet --variant=minbase --dpkgopt=force-unsafe-io trixie "$temp/debian.tar" ||
    skip "mmdebstrap cannot install Debian 13"
  $podman podman import --quiet "$temp/debian.tar" $debian
  # The toolchain and the caches are mounted, so that only changed packages are compiled.
  printf '%s\n' "FROM $debian" 'ENV PATH=/go/root/bin:/usr/bin GOMODCACHE=/go/modules GOCACHE=/go/cache GOPROXY=off' |
    $podman podman build --quiet --format docker --tag $golang -
}

[[ $(id -u) == 0 ]] || skip "needs root"
install_tools || skip "needs a working apt-get to install Podman and mmdebstrap"
unshare --net --mount true || skip "this machine does not allow namespaces"
temp=$(mktemp -d)
trap 'rm -rf "$temp"' EXIT
make_base_images
$podman --isolated podman run --rm $debian true || skip "Podman cannot run a container on this machine"

go mod download
loaded=$($podman podman load --quiet --input bin/image/meridian.tar)
$podman podman tag "${loaded##* }" $MERIDIAN_IMAGE
$podman podman build --format docker --network host --tag $MERIDIAN_FULL_IMAGE \
  --build-arg BASE_IMAGE=$debian --build-arg GO_IMAGE=$golang --volume "$(go env GOROOT):/go/root:ro" \
  --volume "$(go env GOMODCACHE):/go/modules" --volume "$(go env GOCACHE):/go/cache" .
$podman podman image prune --force --filter until=24h >/dev/null

# The tests have no network, so their dependencies are fetched first.
go -C cluster/testcontainers mod download
if npm install --prefix bin/testcontainers --no-audit --no-fund --silent @testcontainers/localstack@11.14.0; then
  export NODE_PATH=$PWD/bin/testcontainers/node_modules
else
  scripts/skip.sh "the test of Testcontainers for Node.js" "npm cannot install it"
fi
read -ra go_test <<<"${GOTEST:-go test}"
$podman --isolated "${go_test[@]}" -count=1 -timeout 20m -run '^TestContainer' "$@" ./scripts/image
$podman --isolated env -C cluster/testcontainers "${go_test[@]}" -count=1 "$@"
