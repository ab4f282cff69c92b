version: 1
name: lab
kind: process
members: [a]
vars: {program: meshd, TOKEN: x, copy: "${secret.TOKN}"}
secrets: {TOKEN: {env: MESH_TOKEN}, OTHER: {file: other.txt}}
command: ["${var.program}", "${secret.TOKN}"]
metrics: {url: "http://${secret.TOKEN}@${member.host}/metrics"}
