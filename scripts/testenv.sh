#!/usr/bin/env bash
# Runs a command without the settings of the user's shell that would change what the tests do, such as those that
# point clients at AWS or at a running Meridian.
#
#   testenv.sh COMMAND...
set -eu

for name in $(compgen -e); do
  case $name in
  MERIDIAN_TEST_* | MERIDIAN_DEBUG_BUILD) ;;
  AWS_* | MERIDIAN_* | OTEL_* | COLUMNS | NO_COLOR) unset "$name" ;;
  esac
done
export AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null AWS_EC2_METADATA_DISABLED=true
umask 022

# The go command may need the proxy to download modules, so only the tests' own servers bypass it.
bypass=${NO_PROXY:-${no_proxy:-}}
if [ "$bypass" != '*' ]; then
  bypass=${bypass:+$bypass,}localhost,.localhost,127.0.0.1,::1,.invalid
fi
export NO_PROXY=$bypass no_proxy=$bypass

exec "$@"
