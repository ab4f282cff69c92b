# What a release of this project needs: a nightly on the etcd lab, of this very commit, in which a lost leader was replaced in
# time. `meshkit-chaos gate check` decides by it.
version: 1
match: commit
files: [src/meshkit_chaos/demo/chaos-scenarios.yaml]
nightly: {grace: 6h, subject: {trigger: nightly}}
requirements:
  - id: leadership
    scenarios: [leader-killed, leader-paused]
    objectives: [converge-one-leader]
    fresh: 36h
