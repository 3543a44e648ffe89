#!/usr/bin/env bash
# Writes keyrings.tar.gz: a manual and a scheduled backup with their saved key rings, the data directory
# that wrote them, and a copy of it from before the last key and backup.
# Usage: keyrings.sh MERIDIAN PORT >testdata/RELEASE/keyrings.tar.gz
set -euo pipefail
meridian=$1 port=$2 root=/tmp/meridian-keyrings
mkdir "$root"
cd "$root"
m() { "$meridian" "$@" --data data >&2; }
create_key() { # writes its ID to the file $1
  curl -sSf --aws-sigv4 aws:amz:us-east-1:kms --user test:test -H 'Content-Type: application/x-amz-json-1.1' \
    -H 'X-Amz-Target: TrentService.CreateKey' -d '{}' "http://127.0.0.1:$port/" | jq -j .KeyMetadata.KeyId >"$1"
}
m up --detach --port "$port" --regions us-east-1 --nodes 1 --backup-to backups --backup-keyring rings
create_key first.key
m backup us-east-1 first.backup --keyring manual
m down
cp -a data older
m up --detach
create_key later.key
m backup us-east-1 later.backup
m down
find . -name '*.log' -delete -o -name log -type f -delete
tar --hard-dereference --owner 0 --group 0 -cz .
rm -r "$root"
