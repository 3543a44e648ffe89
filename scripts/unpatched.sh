#!/bin/sh
# Fails if the given binary contains the simulator's runtime, whose random numbers are predictable.
set -eu

[ -r "$1" ]
if LC_ALL=C grep -qaF runtime.simSchedule "$1"; then
    echo "$1 contains the patched runtime of scripts/simgo and must not be distributed" >&2
    exit 1
fi
