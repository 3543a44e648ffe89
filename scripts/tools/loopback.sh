#!/bin/sh
# Runs a command in a network namespace that has only loopback. Old SDKs ignore AWS_ENDPOINT_URL, so only a network
# without a route to AWS makes a mistake in a test harmless.
#
#   loopback.sh COMMAND...

# Root needs no user namespace, and in one could not read other users' files, such as the checkout under sudo.
# The exception is a root without the capability to create a network namespace, as in most containers.
user_namespace=--map-root-user
if unshare --net true 2>/dev/null; then
  user_namespace=
fi
exec unshare $user_namespace --net sh -c 'ip link set lo up && exec "$@"' sh "$@"
