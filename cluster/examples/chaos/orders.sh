#!/bin/sh
# Sends three orders to service.py. Fails if one takes more than 5 seconds or gets an error.
for order in 1 2 3; do
  curl -fsS --max-time 5 -o /dev/null -d "order $order" "http://127.0.0.1:${PORT:-8080}/" || exit 1
done
