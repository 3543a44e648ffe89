#!/bin/sh
# Runs a command in a network namespace that has only loopback. Old SDKs ignore AWS_ENDPOINT_URL, so only a network
# without a route to AWS makes a mistake in a test harmless.
#
#   loopback.sh COMMAND...
exec unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh "$@"
