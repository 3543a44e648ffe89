#!/bin/sh
# Runs Maven with its repository in bin/tools, so that the project's builds and tests leave the user's alone. The
# runs are short, so the JVM's optimizing compiler would only slow them down.
#
#   mvn.sh ARGUMENT...
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
fast="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
export MAVEN_OPTS="$fast ${MAVEN_OPTS:-}"
exec mvn --batch-mode --no-transfer-progress -Dmaven.repo.local="$root/bin/tools/maven" -DargLine="$fast" "$@"
