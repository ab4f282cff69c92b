version: 1
name: staging-mesh
kind: attached
members: [node-1, node-2, node-3]
levers:
  kill: {do: [docker, kill, "${member.name}"], undo_with: resume}
  pause: {do: [docker, pause, "${member.nam}"], undo_with: resume}
observe:
  up: {command: [docker, inspect, "${member.host}"], prints: "true"}
