name: slow-replicas
about: >
  A new replica is Creating for about ten minutes, which is longer than most tools wait. Other
  delays match aws-like.
seed: 1
classes:
  appearance: {uniform: [50ms, 300ms]}
  creation: {uniform: [8m, 12m]}
  properties: {lognormal: [1s, 6s], most: 30s}
  primary: {lognormal: [2s, 8s], most: 20s}
  material: {lognormal: [3s, 15s], most: 60s}
  status: {uniform: [100ms, 800ms]}
