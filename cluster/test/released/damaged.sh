#!/usr/bin/env bash
# Writes damaged.tar.gz: a cluster whose keys have started a rotation without key material, and a backup of it.
# Releases up to 1.9.0 do that if a PutKeyPolicy permits RotateKeyOnDemand while the request is in flight.
# Usage: damaged.sh MERIDIAN PORT >testdata/RELEASE/damaged.tar.gz
set -euo pipefail
meridian=$1 port=$2 root=/tmp/meridian-damaged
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
set_policy() { # NAME EFFECT sets the effect of the statement on RotateKeyOnDemand
  local policy
  policy=$(jq -n --arg effect "$2" '{Version: "2012-10-17", Statement: [
    {Effect: "Allow", Principal: "*", Action: "kms:*", Resource: "*"},
    {Effect: $effect, Principal: "*", Action: "kms:RotateKeyOnDemand", Resource: "*"}]} | tojson')
  on_key "$1" PutKeyPolicy "\"Policy\":$policy" >/dev/null
}
damage() { # NAME
  for _ in $(seq 20); do
    set_policy "$1" Deny
    on_key "$1" UpdateKeyDescription '"Description":"'$RANDOM'"' >/dev/null & # the next two queue behind it
    set_policy "$1" Allow &
    on_key "$1" RotateKeyOnDemand >/dev/null 2>&1 &
    wait
    sleep 2 # for an intact rotation to end
    if on_key "$1" GetKeyRotationStatus | jq -e .OnDemandRotationStartDate >/dev/null; then
      return
    fi
  done
  echo "key $1 is still intact" >&2
  return 1
}

m up --detach --port "$port" --regions us-east-1,eu-west-1 --election-timeout 2s
kms CreateKey '{}' | jq -j .KeyMetadata.KeyId >single.key
for name in replicated automatic demoted updating; do
  kms CreateKey '{"MultiRegion":true}' | jq -j .KeyMetadata.KeyId >$name.key
  on_key $name ReplicateKey '"ReplicaRegion":"eu-west-1"' >/dev/null
done
m lag --wait-converged
m delay us-east-1/1 us-east-1/2,us-east-1/3 --latency 100ms
m delay us-east-1/2 us-east-1/3 --latency 100ms
for name in single replicated automatic demoted updating; do
  on_key $name Encrypt '"Plaintext":"aGk="' | jq -j .CiphertextBlob >$name.ciphertext
  damage $name
done
m heal

on_key automatic EnableKeyRotation '"RotationPeriodInDays":90'
m clock advance 91d || true # it reports that replication is stuck
m backup us-east-1 us.backup --keyring rings
m force-promote "$(cat demoted.key)" --region eu-west-1 --accept-data-loss --force
sleep 5
on_key updating UpdatePrimaryRegion '"PrimaryRegion":"eu-west-1"'
m down
find . -type f \( -name log -o -name '[a-z]*.log' \) -delete # not Pebble's numbered logs
tar --hard-dereference --owner 0 --group 0 -cz .
rm -r "$root"
