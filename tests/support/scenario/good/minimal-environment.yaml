version: 1
name: pretend
kind: simulated
members: [a, b, c]
