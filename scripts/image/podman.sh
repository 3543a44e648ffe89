#!/usr/bin/env bash
# Runs a command with a private Podman engine, on a machine that need not have systemd. Needs root.
#
#   podman.sh COMMAND...             with the machine's network, for building and loading images
#   podman.sh --isolated COMMAND...  in a new network namespace, with the Docker API at DOCKER_HOST
#
# Bridges, firewall rules and published ports exist only in that namespace. Images stay in $PODMAN_DIR.
set -euo pipefail
dir=${PODMAN_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/meridian-podman}

if [[ $1 == --isolated ]]; then
  exec unshare --net "$0" --in-namespace "${@:2}"
fi

mkdir -p "$dir"
export CONTAINERS_CONF=$dir/containers.conf CONTAINERS_STORAGE_CONF=$dir/storage.conf
# Podman's default limits are denied when it runs in a container itself.
cat >"$CONTAINERS_CONF" <<END
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
tmp_dir = "$dir/tmp"
[network]
network_backend = "netavark"
network_config_dir = "$dir/networks"
END
cat >"$CONTAINERS_STORAGE_CONF" <<END
[storage]
driver = "${STORAGE_DRIVER:-overlay}"
graphroot = "$dir/storage"
runroot = "$dir/state"
END
[[ $1 == --in-namespace ]] || exec "$@"
shift

ip link set lo up
socket=$dir/api.sock
rm -f "$socket"
podman system service --time 0 "unix://$socket" 2>"$dir/service.log" &
service=$!
trap 'podman rm --all --force --time 0 >/dev/null; kill "$service"' EXIT
until [[ -S $socket ]]; do
  kill -0 "$service" || { cat "$dir/service.log" >&2; exit 1; }
  sleep 0.1
done
export DOCKER_HOST=unix://$socket TESTCONTAINERS_DOCKER_SOCKET_OVERRIDE=$socket TESTCONTAINERS_RYUK_DISABLED=true
"$@"
