version: 1
name: there
kind: attached
members:
  - {name: first, files: {mesh.conf: "x"}}
files: {mesh.conf: "x"}
levers:
  kill: {do: [stop-it], undo_with: start}
  start: {do: [start-it]}
observe: {up: {command: [is-it-up]}}
