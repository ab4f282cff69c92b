# The same servers as in zookeeper.yaml, each in its own network namespace, for network faults.
version: 1
extends: zookeeper.yaml
name: zookeeper-network
class: zookeeper-3-network
network: isolated
