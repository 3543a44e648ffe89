name: instant
about: No delays beyond network latency.
