#!/bin/sh
# Passes flags to `meridian serve`, and runs any other arguments as a command. Testcontainers for Java and
# some Compose files call this script by LocalStack's path for it.
case ${1:--} in
-*) exec meridian serve --full-drop-in --public-credentials "$@" ;;
*) exec "$@" ;;
esac
