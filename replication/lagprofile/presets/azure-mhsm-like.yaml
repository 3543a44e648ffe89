name: azure-mhsm-like
about: Changes reach other Regions within six minutes.
seed: 1
classes:
  appearance: {uniform: [1s, 6m]}
  creation: {uniform: [30s, 6m]}
  properties: {uniform: [1s, 6m]}
  primary: {uniform: [1s, 6m]}
  material: {uniform: [1s, 6m]}
  status: {uniform: [1s, 30s]}
grants: {uniform: [1s, 10m]}
