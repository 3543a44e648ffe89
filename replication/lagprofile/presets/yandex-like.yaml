name: yandex-like
about: Changes usually propagate within minutes, but can take up to three hours.
seed: 1
classes:
  appearance: {uniform: [100ms, 2s]}
  creation: {uniform: [1s, 60s]}
  properties: {percentiles: {p0: 1s, p50: 5m, p90: 1h, p100: 3h}}
  primary: {percentiles: {p0: 1s, p50: 5m, p90: 1h, p100: 3h}}
  material: {percentiles: {p0: 1s, p50: 5m, p90: 1h, p100: 3h}}
  status: {uniform: [1s, 60s]}
grants: {percentiles: {p0: 1s, p50: 1m, p90: 30m, p100: 3h}}
