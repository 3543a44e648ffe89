#!/bin/sh
# Prints the GOFLAGS that make and every script compile with, so that they share one build cache.
# -trimpath extends the sharing to other clones.
#
# Omitting DWARF saves compile time. Stack traces and profiles do not need it, but debuggers do:
# MERIDIAN_DEBUG_BUILD=1 keeps it.
if [ -n "${MERIDIAN_DEBUG_BUILD:-}" ]; then
  echo -trimpath
else
  echo -trimpath -gcflags=all=-dwarf=false
fi
