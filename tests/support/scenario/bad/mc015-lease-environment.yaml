version: 1
name: lab
kind: simulated
members: {count: 3, name: "node-${index}"}
simulated: {lease: {for: 5s, renewed: 8s}}
