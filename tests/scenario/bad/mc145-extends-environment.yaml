version: 1
extends: /srv/chaos/base.yaml
name: mesh
