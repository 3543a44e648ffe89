name: a little
seed: 1
classes:
  creation: {uniform: [1ms, 20ms]}
  material: {lognormal: [2ms, 10ms], most: 50ms}
deletion: 48h
