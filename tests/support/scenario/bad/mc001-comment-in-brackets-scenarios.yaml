version: 1
scenarios:
  - {id: leader-killed, title: Writes go on after #4711}
