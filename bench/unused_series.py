"""The peak memory of a run whose members export many series that no indicator uses.

Usage: unused_series.py [--seconds N] [--series N]. Asserts nothing.
"""

import argparse
import resource
import subprocess
import sys
import tempfile
from pathlib import Path

MEMBERS = 3
ENVIRONMENT = """
version: 1
name: wide-pages
kind: process
members: {count: %(members)d, name: "node-${index}"}
ports: [client]
command: [%(python)s, -I, -S, %(server)s, "${member.port.client}", %(pages)s]
ready: {tcp: {address: "${member.host}:${member.port.client}"}, within: 60s}
metrics: {url: "http://${member.host}:${member.port.client}/metrics", every: 250ms}
"""
SCENARIOS = """
version: 1
environment: environment.yaml
indicators:
  serving: {promql: sum(serving), good: ">= 2"}
scenarios:
  - id: hold
    title: The other members keep serving while one is down
    timeout: 24h
    steady_state: {for: 3s, within: 30s, indicators: [serving]}
    steps: [{fault: kill, target: {names: [node-1]}, hold: %(seconds)ds}]
    objectives: [{stay: serving, during: hold, allowed: 10%%}]
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=600)
    parser.add_argument("--series", type=int, default=50_000, help="the total of all members")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        unused = (
            f'requests_total{{route="/r{number // 10}",status="{200 + number % 10}"}} {number}\n'
            for number in range(arguments.series // MEMBERS)
        )
        (folder / "page.prom").write_text("serving 1\n" + "".join(unused))
        server = Path(__file__).with_name("page_server.py").absolute()
        values = {"members": MEMBERS, "python": sys.executable, "server": server, "pages": folder}
        (folder / "environment.yaml").write_text(ENVIRONMENT % values)
        (folder / "scenarios.yaml").write_text(SCENARIOS % {"seconds": arguments.seconds})
        command = [sys.executable, "-m", "meshkit_chaos", "run", "-q", "-f", "scenarios.yaml", "--out", "out"]
        code = subprocess.run(command, cwd=folder, check=False).returncode
    peak = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss / 1024
    print(f"{arguments.series} unused series, {arguments.seconds} s hold: {peak:.0f} MB peak memory, exit code {code}")


if __name__ == "__main__":
    main()
