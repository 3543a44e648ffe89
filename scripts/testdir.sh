#!/bin/sh
# Prints the directory in which `make test` keeps test binaries and the tests' files (GOTMPDIR).
# Many tests fsync constantly, which costs nothing on tmpfs. Containers often mount
# /dev/shm small or noexec, so check both.
dir=/dev/shm
min_free_kib=$((4 * 1024 * 1024))

if [ -n "${GOTMPDIR:-}" ]; then
  echo "$GOTMPDIR"
elif [ -w "$dir" ] && [ "$(df -Pk "$dir" | awk 'NR == 2 {print $4}')" -ge "$min_free_kib" ] &&
  ! grep -qs " $dir .*noexec" /proc/mounts; then
  echo "$dir"
else
  # Meridian prints resolved paths, which tests compare with their own. On macOS, /tmp and /var are symbolic links.
  cd "${TMPDIR:-/tmp}" && pwd -P
fi
