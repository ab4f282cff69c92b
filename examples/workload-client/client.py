"""A client program for a `set` workload on Redis. It reads one operation per line, and writes one outcome per line."""

import json
import socket
import sys


def perform(operation):
    """Send one operation, and return its outcome: `ok`, `fail` (certainly did not happen) or `info` (unknown)."""
    member, key = operation["member"], operation["key"]
    command = f"SADD {key} {operation['value']}" if operation["f"] == "add" else f"INFO replication\r\nSMEMBERS {key}"
    try:
        connection = socket.create_connection((member["host"], member["ports"]["main"]))
    except OSError as error:
        return {"type": "fail", "error": str(error)}
    with connection:  # no timeout is needed, because the runner restarts a program that hangs
        connection.sendall(f"{command}\r\nQUIT\r\n".encode())
        lines = connection.makefile().read().splitlines()
    errors = [line for line in lines if line.startswith("-")]  # such as -LOADING, which is no empty set
    if operation["f"] == "read" and "role:master" in lines and lines[-1] == "+OK" and not errors:
        return {"type": "ok", "value": [int(line) for line in lines if line.isdecimal()]}
    if lines[:1] == [":1"]:
        return {"type": "ok"}
    rejected = any(line.startswith(("-READONLY", "-NOREPLICAS", "-LOADING", "-ERR unknown command")) for line in errors)
    return {"type": "fail" if rejected else "info", "error": "".join(errors or lines[:1])}


for line in sys.stdin:
    operation = json.loads(line)
    print(json.dumps({"type": "ok"} if operation["f"] == "start" else perform(operation)), flush=True)
