# What YAML 1.2 allows: comments, anchors, several ways to write a text, yes and no as texts.
version: 1
indicators:
  answers: {probe: {tcp: {address: "localhost:80", expect: ok}}}
scenarios:
  - &first
    id: "yes"
    title: 'on'
    owner: no
    tags: &tags [yes, "1", off]
    steady_state: &normal
      for: 1s
      indicators:
      - answers
    steps: &steps
    - fault: kill
      target: {count: 1}
      hold: 1s
    objectives: &objectives
    - {recover: answers, within: 5s}
  - id: "010"
    title: >-
      One line
      in two
    tags: *tags
    steady_state: *normal
    steps: *steps
    objectives: *objectives
