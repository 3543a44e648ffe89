#!/usr/bin/env bash
# Runs a command without root's privileges. Root gives up its capabilities, which are what the kernel checks, but
# keeps its user ID, and so its Go caches and its checkout. For any other user, nothing changes.
#
#   unprivileged.sh COMMAND...
set -eu
scripts=$(cd "$(dirname "$0")" && pwd)

if [ "$(id -u)" != 0 ]; then
  exec "$@"
fi

drop=(setpriv --inh-caps=-all --bounding-set=-all)
if ! "${drop[@]}" grep -q '^CapEff:[[:space:]]*0*$' /proc/self/status; then
  "$scripts/skip.sh" "$* without privileges" "setpriv cannot drop root's capabilities here"
  exec "$@"
fi

# Under sudo, these directories may belong to the user.
for dir in "$scripts" "$(go env GOCACHE)" "$(go env GOMODCACHE)" "${TMPDIR:-/tmp}"; do
  if [ -w "$dir" ] && ! "${drop[@]}" test -w "$dir"; then
    "$scripts/skip.sh" "$* with file permissions enforced" "root needs CAP_DAC_OVERRIDE to use $dir"
    exec setpriv --inh-caps=-all --bounding-set=-all,+dac_override "$@"
  fi
done
exec "${drop[@]}" "$@"
