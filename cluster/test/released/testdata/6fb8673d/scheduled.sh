#!/usr/bin/env bash
# Wrote scheduled.tar.gz: scheduled backups and a key ring directory that two clusters shared, and the
# data directory of the second, which was restored from the first and then recovered.
# Usage: scheduled.sh MERIDIAN PORT >scheduled.tar.gz
set -euo pipefail
meridian=$1 port=$2 root=/tmp/meridian-scheduled
mkdir "$root"
cd "$root"
m() { "$meridian" "$@" >&2; }
kms() {
  curl -sSf --aws-sigv4 aws:amz:us-east-1:kms --user test:test -H 'Content-Type: application/x-amz-json-1.1' \
    -H "X-Amz-Target: TrentService.$1" -d "$2" "http://127.0.0.1:$port/"
}
back_up() { # creates a key, backs up cluster $1, and records a ciphertext of "hi" that the backup decrypts
  key=$(kms CreateKey '{}' | jq -r .KeyMetadata.KeyId)
  sleep 1
  file=$("$meridian" backup --data "$1" -o json | jq -r '.[0].file')
  kms Encrypt "{\"KeyId\":\"$key\",\"Plaintext\":\"aGk=\"}" |
    jq -c --arg key "$key" --arg file "${file#"$root"/}" '{file: $file, key: $key, ciphertext: .CiphertextBlob}' >>keys.jsonl
}
m up --detach --data first --port "$port" --regions us-east-1 --nodes 1 --backup-to backups --backup-keyring rings
back_up first
back_up first
m down --purge --data first
m restore backups --keyring rings --data second
m up --detach --data second
back_up second
m stop us-east-1 --data second
m recover-region us-east-1 --accept-data-loss --force --data second
back_up second
m down --data second
rm -r second/us-east-1/*.lost-*
find second -name '*.log' -delete -o -name log -type f -delete
tar --hard-dereference --owner 0 --group 0 -cz .
rm -r "$root"
