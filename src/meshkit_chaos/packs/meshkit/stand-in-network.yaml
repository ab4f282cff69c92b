# The same stand-in nodes as in stand-in.yaml, each in its own network namespace, for network faults.
#   meshkit-chaos run --file chaos-scenarios-network.yaml
version: 1
extends: stand-in.yaml
name: meshkit-stand-in-network
class: stand-in-network
network: isolated
remove: [clock, certificates, env.MESH_CERT, env.MESH_AUTHORITY]
