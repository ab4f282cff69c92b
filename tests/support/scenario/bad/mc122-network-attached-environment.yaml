version: 1
name: mesh
kind: attached
network: isolated
members: [node-1]
levers: {kill: {do: [a], undo_with: start}, start: {do: [b]}}
observe: {up: {command: [c]}}
