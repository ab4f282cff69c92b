# The same nodes as in meshkit.yaml, each in its own network namespace, for network faults.
#   meshkit-chaos run --file chaos-scenarios-network.yaml --env meshkit-network.yaml --built native-build
version: 1
extends: meshkit.yaml
name: meshkit-network
class: meshkit-network
network: isolated
remove: [clock]
