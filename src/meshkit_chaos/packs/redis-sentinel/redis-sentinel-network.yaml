# The same servers and Sentinels as in redis-sentinel.yaml, each in its own network namespace, for network faults.
# The namespaces are unreachable from outside, so Redis does not need protected mode.
version: 1
extends: redis-sentinel.yaml
name: redis-sentinel-network
class: redis-3-sentinel-3-network
network: isolated
vars: {protected_mode: "no"}
