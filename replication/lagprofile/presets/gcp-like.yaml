name: gcp-like
about: Changes usually reach other Regions within a minute, and occasionally take several.
seed: 1
classes:
  appearance: {uniform: [100ms, 1s]}
  creation: {uniform: [2s, 10s]}
  properties: {percentiles: {p0: 1s, p50: 10s, p90: 60s, p100: 5m}}
  primary: {uniform: [2s, 20s]}
  material: {percentiles: {p0: 1s, p50: 20s, p90: 60s, p100: 5m}}
  status: {uniform: [100ms, 2s]}
grants: {percentiles: {p0: 1s, p50: 60s, p90: 2m, p100: 7m}}
