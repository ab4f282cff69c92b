"""An environment file that uses every kind of template."""

LAB = """
version: 1
name: lab
kind: process
vars: {extra: none}
members: {count: 3, name: "node-${index}"}
ports: [client, peer]
command: [sleep, "${member.port.client}", "${joined.all}", "${var.extra}", "${member.index}"]
joined:
  all: {item: "${member.name}=${member.host}:${member.port.peer}", separator: ";"}
logs: [data/extra.log]
"""
