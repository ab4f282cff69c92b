version: 1
extends: base.yaml
name: mesh
