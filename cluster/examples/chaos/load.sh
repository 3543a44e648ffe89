#!/bin/sh
# Sends orders to service.py until the faults have ended. Fails if one takes more than 5 seconds or gets an error.
url="http://127.0.0.1:${PORT:-8080}/"

# Wait until the service is ready. Orders are never retried, because that would hide a failure.
curl -sS --max-time 5 --retry 30 --retry-delay 1 --retry-connrefused "$url" >/dev/null || exit 1

orders=0
until [ -e "$MERIDIAN_CHAOS_DIR/faults-ended" ]; do
  orders=$((orders + 1))
  curl -fsS --max-time 5 -o /dev/null -d "order $orders" "$url" || exit 1
  sleep 0.1
done
echo "$orders orders were encrypted"
