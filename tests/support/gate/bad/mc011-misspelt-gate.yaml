version: 1
requirements:
  - {id: a, scenarioss: [x], scenarios: [y]}
frehs: 36h
