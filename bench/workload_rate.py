"""Measure how many operations a workload sustains, with Redis on the same core: ``python bench/workload_rate.py``."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

SECONDS = 10
ENVIRONMENT = """
version: 1
name: one-redis
kind: process
members: [redis]
ports: [main]
command: [redis-server, --port, "${member.port.main}", --bind, "${member.host}", --save, ""]
ready: {tcp: {address: "${member.host}:${member.port.main}"}}
"""
SCENARIOS = r"""
version: 1
environment: redis.yaml
workloads:
  numbers:
    model: set
    clients: 16
    every: 1ms
    operations:
      add:
        tcp: {address: &at "${member.host}:${member.port.main}", send: "SADD ${key} ${value}\r\n", expect: ":1", until: "\n"}
      read:
        tcp: {address: *at, send: "SMEMBERS ${key}\r\nPING\r\n", expect: "*", until: "+PONG\r\n"}
        value: {pattern: '(?m)^([0-9]+)\r$'}
scenarios:
  - {id: load, title: Load, steps: [{wait: %ds}], objectives: [{consistent: numbers}]}
"""

if __name__ == "__main__":
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "redis.yaml").write_text(ENVIRONMENT)
        Path(folder, "chaos-scenarios.yaml").write_text(SCENARIOS % SECONDS)
        tool = [sys.executable, "-m", "meshkit_chaos"]
        subprocess.run([*tool, "run", "--quiet", "--out", "out"], cwd=folder, check=True)
        lines = subprocess.run(
            [*tool, "export-history", "out"], cwd=folder, capture_output=True, check=True
        ).stdout.splitlines()
    times = [event["time"] for event in map(json.loads, lines) if (event["type"], event["f"]) == ("ok", "add")]
    print(f"{len(times) / (times[-1] - times[0]) * 1e9:,.0f} acknowledged operations a second")
