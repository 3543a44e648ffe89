#!/bin/sh
# Sends three orders to service.py. Fails if one takes more than 5 seconds or gets an error.
url="http://127.0.0.1:${PORT:-8080}/"

# Wait until the service is ready. Orders are never retried, because that would hide a failure.
curl -sS --max-time 5 --retry 30 --retry-delay 1 --retry-connrefused "$url" >/dev/null || exit 1

for order in 1 2 3; do
  curl -fsS --max-time 5 -o /dev/null -d "order $order" "$url" || exit 1
done
