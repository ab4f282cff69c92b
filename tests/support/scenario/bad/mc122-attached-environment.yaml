version: 1
name: staging-mesh
kind: attached
members: [node-1, {name: node-2, command: [meshd], ports: [client]}]
ports: [client]
command: [meshd]
logs: [x.log]
stop_within: 1s
