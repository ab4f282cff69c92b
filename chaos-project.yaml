# The defaults of all meshkit-chaos commands, and the settings of the CI jobs. `meshkit-chaos schema project` lists the keys.
version: 1
environments: [src/meshkit_chaos/demo/etcd-lab.yaml]
scenarios: [src/meshkit_chaos/demo/chaos-scenarios.yaml]
tests: [src/meshkit_chaos/demo/chaos-scenarios.test.yaml]
tags: [smoke]
shards: 2
simulated: src/meshkit_chaos/starter/simulated-mesh.yaml
routes: chaos-notify.yaml
release_jobs: []
