#!/bin/sh
# Prints the GOFLAGS that make and every script compile with, so that they share one build cache.
# -trimpath extends the sharing to other clones. The caller's own GOFLAGS come last, and so take precedence.
#
# Omitting DWARF saves compile time. Stack traces and profiles do not need it, but debuggers do:
# MERIDIAN_DEBUG_BUILD=1 keeps it.
defaults=-trimpath
if [ -z "${MERIDIAN_DEBUG_BUILD:-}" ]; then
  defaults="$defaults -gcflags=all=-dwarf=false"
fi
case " ${GOFLAGS:-} " in
*" $defaults "*) echo "$GOFLAGS" ;; # a parent process has added them
*) echo "$defaults${GOFLAGS:+ $GOFLAGS}" ;;
esac
