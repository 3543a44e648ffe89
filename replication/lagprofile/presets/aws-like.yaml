name: aws-like
about: >
  Delays of seconds. A new replica is Creating, and both keys in a primary handoff are Updating, for
  a few seconds. Other shared properties usually propagate within seconds.
seed: 1
classes:
  appearance: {uniform: [50ms, 300ms]}
  creation: {lognormal: [4s, 12s], most: 30s}
  properties: {lognormal: [1s, 6s], most: 30s}
  primary: {lognormal: [2s, 8s], most: 20s}
  material: {lognormal: [3s, 15s], most: 60s}
  status: {uniform: [100ms, 800ms]}
grants: {lognormal: [2s, 20s], most: 5m}
