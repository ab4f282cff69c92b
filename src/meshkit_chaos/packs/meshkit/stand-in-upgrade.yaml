# The stand-in as a build, so that it can be upgraded from its last release in git. README.md shows how to tag one.
version: 1
extends: stand-in.yaml
name: meshkit-stand-in-upgrade
class: stand-in-upgrade
binaries:
  node: {path: meshkit_stand_in.py, native: any}
command: ["${var.python}", "${binary.node}"]
upgrade: {from: last-release}
