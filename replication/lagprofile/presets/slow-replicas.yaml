name: slow-replicas
about: >
  A new replica is Creating for about ten minutes, which is longer than most tools wait. It also
  appears a little late. Other delays between Regions match aws-like.
seed: 1
classes:
  appearance: {uniform: [50ms, 300ms]}
  creation: {uniform: [8m, 12m]}
  properties: {uniform: [100ms, 600ms]}
  primary: {uniform: [2500ms, 4500ms]}
  material: {uniform: [100ms, 600ms]}
  status: {uniform: [100ms, 500ms]}
