version: 1
name: mesh
kind: process
members: {count: 1, name: "node-${index}"}
command: [python3, "${environment.dir}/app/main.py"]
binaries:
  app: {path: app, native: any}
