#!/bin/sh
# Sends orders to service.py until the faults have ended. Fails if one takes more than 5 seconds or gets an error.
orders=0
until [ -e "$MERIDIAN_CHAOS_DIR/faults-ended" ]; do
  orders=$((orders + 1))
  curl -fsS --max-time 5 -o /dev/null -d "order $orders" "http://127.0.0.1:${PORT:-8080}/" || exit 1
  sleep 0.1
done
echo "$orders orders were encrypted"
