name: adversarial
about: >
  Most messages arrive quickly, but some take up to 15 minutes. Delays are independent, so updates
  are reordered, status reports arrive late, and a replica can be visible long before it is usable.
seed: 1
classes:
  appearance: {percentiles: {p0: 0s, p60: 200ms, p90: 30s, p100: 5m}}
  creation: {percentiles: {p0: 0s, p30: 1s, p80: 2m, p100: 15m}}
  properties: {percentiles: {p0: 0s, p50: 500ms, p80: 1m, p100: 15m}}
  primary: {percentiles: {p0: 0s, p50: 5s, p90: 3m, p100: 10m}}
  material: {percentiles: {p0: 0s, p40: 1s, p80: 3m, p100: 15m}}
  status: {percentiles: {p0: 0s, p50: 300ms, p80: 1m, p100: 15m}}
grants: {percentiles: {p0: 0s, p50: 10s, p90: 2m, p100: 5m}}
