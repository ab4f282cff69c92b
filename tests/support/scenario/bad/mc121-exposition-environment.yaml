version: 1
name: mesh
kind: simulated
members: {count: 3, name: "node-${index}"}
metrics:
  url: http://${member.host}/metrics
  exposition: ../../etc/passwd
