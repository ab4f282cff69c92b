# The defaults of all meshkit-chaos commands, and the settings of the CI jobs. `meshkit-chaos schema project` lists the keys.
version: 1
# CI runs these files. The upgrade file needs an earlier release, and the fencing file runs only on the stand-in.
scenarios: [chaos-scenarios.yaml, chaos-scenarios-network.yaml]
tests: [chaos-scenarios.test.yaml, chaos-scenarios-network.test.yaml]
policy: chaos-gate.yaml
history: git:origin#chaos-history
schedule: 17 2 * * *
jobs: auto
