#!/usr/bin/env bash
# Writes pending.tar.gz: two Regions of three nodes that were killed with a replica, a handoff and a rotation
# pending. One follower was killed before those writes, and so lacks them.
# Usage: pending.sh MERIDIAN PORT >testdata/RELEASE/pending.tar.gz
set -euo pipefail
meridian=$1 port=$2 root=/tmp/meridian-pending
mkdir "$root"
cd "$root"
m() { "$meridian" "$@" --data data >&2; }
kms() {
  curl -sS --fail-with-body --aws-sigv4 aws:amz:us-east-1:kms --user test:test \
    -H 'Content-Type: application/x-amz-json-1.1' -H "X-Amz-Target: TrentService.$1" -d "$2" "http://127.0.0.1:$port/"
}
on_key() { # NAME OPERATION [FIELDS]
  kms "$2" "{\"KeyId\":\"$(cat "$1.key")\"${3:+,$3}}"
}

m up --detach --port "$port" --regions us-east-1,eu-west-1 --election-timeout 2s
for name in replica handoff rotation; do
  kms CreateKey '{"MultiRegion":true}' | jq -j .KeyMetadata.KeyId >$name.key
  on_key $name Encrypt '"Plaintext":"aGk="' | jq -j .CiphertextBlob >$name.ciphertext
done
on_key handoff ReplicateKey '"ReplicaRegion":"eu-west-1"' >/dev/null
on_key rotation ReplicateKey '"ReplicaRegion":"eu-west-1"' >/dev/null
m lag --wait-converged
on_key rotation DescribeKey | jq -j .KeyMetadata.CurrentKeyMaterialId >rotation.material

m kill us-east-1/follower eu-west-1
on_key replica ReplicateKey '"ReplicaRegion":"eu-west-1"' >/dev/null
on_key rotation RotateKeyOnDemand >/dev/null
on_key handoff UpdatePrimaryRegion '"PrimaryRegion":"eu-west-1"' >/dev/null

on_key rotation GetKeyRotationStatus | jq -e .OnDemandRotationStartDate >/dev/null
on_key handoff DescribeKey | jq -e '.KeyMetadata.KeyState == "Updating"' >/dev/null
m kill us-east-1
date -u +%FT%TZ | tr -d '\n' >killed.time
m down
find . -type f \( -name log -o -name '[a-z]*.log' \) -delete # not Pebble's numbered logs
tar --hard-dereference --owner 0 --group 0 -cz .
rm -r "$root"
