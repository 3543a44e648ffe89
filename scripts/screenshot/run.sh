#!/usr/bin/env bash
# Takes the manual's screenshot of the console, showing a replica that waits behind a partition.
# It needs curl (with --aws-sigv4) and Chromium (or the browser named by MERIDIAN_CHROMIUM).
#
#   scripts/screenshot/run.sh bin/meridian bin/screenshot docs/console.png
set -euo pipefail

program=$(realpath "$1")
capture=$(realpath "$2")
output=$(realpath -m "$3")
browser=${MERIDIAN_CHROMIUM:-chromium}
for tool in curl "$browser"; do
    command -v "$tool" >/dev/null || { echo "screenshot: $tool is not installed" >&2; exit 1; }
done

dir=$(mktemp -d)
cd "$dir"
id=mrk-1234abcd12ab34cd56ef1234567890ab
echo "keys: [{keyId: $id, aliases: [alias/orders], replicas: [{region: eu-west-1}]}]" >keys.yaml
touch serve.log
"$program" serve --listen 127.0.0.1:0 --data data --seed-file keys.yaml 2>serve.log >/dev/null &
server=$!
trap 'kill "$server" && wait "$server"; rm -rf "$dir"' EXIT
meridian() { "$program" --data data "$@"; }
until grep -qx Ready. serve.log; do
    kill -0 "$server" || { cat serve.log >&2; exit 1; }
    sleep 0.1
done

variables=$(meridian env)
eval "$variables"
meridian lag --wait-converged >/dev/null
meridian partition us-east-1 ap-southeast-2
curl -fsS --noproxy '*' -o /dev/null --aws-sigv4 aws:amz:us-east-1:kms --user test:test "$AWS_ENDPOINT_URL_KMS/" \
    -H 'Content-Type: application/x-amz-json-1.1' -H 'X-Amz-Target: TrentService.ReplicateKey' \
    -d "{\"KeyId\": \"$id\", \"ReplicaRegion\": \"ap-southeast-2\"}"

"$capture" "$AWS_ENDPOINT_URL_KMS/_meridian/#/overview" orders "$output"
