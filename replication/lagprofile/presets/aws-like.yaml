name: aws-like
about: >
  The durations that were recorded at AWS. A new replica is Creating, and both keys in a primary
  handoff are Updating, for a few seconds. An on-demand rotation takes minutes.
seed: 1
classes:
  creation: {uniform: [2s, 3s]}
  properties: {uniform: [100ms, 600ms]}
  primary: {uniform: [2500ms, 4500ms]}
  material: {uniform: [100ms, 600ms]}
  status: {uniform: [100ms, 500ms]}
announcement: {uniform: [50ms, 300ms]}
grants: {lognormal: [2s, 20s], most: 5m}
rotation: {uniform: [100s, 165s]}
mrk-rotation: 460s
imported-mrk-rotation: {uniform: [17s, 48s]}
deletion: 48h
