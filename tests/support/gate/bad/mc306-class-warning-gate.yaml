version: 1
environment_class: sim
requirements:
  - {id: all, scenarios: ["*"]}
  - {id: lab, scenarios: ["*"], environment_class: etcd-lab}
  - {id: exact, scenarios: ["*"], environment_class: etcd-lab-0a1b2c3d}
