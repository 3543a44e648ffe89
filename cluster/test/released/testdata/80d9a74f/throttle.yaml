base: off
rates:
  symmetric: 5000
  ecc: 50
  CreateKey: 200
