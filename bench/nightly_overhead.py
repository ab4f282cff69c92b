"""Measure the time and traffic that a nightly CI job spends on a history in a git branch.

``python bench/nightly_overhead.py [--nights 10 1000] [--repeats 3]`` runs the job's commands against git over HTTP on loopback.
Each night has a commit, five simulated scenarios, a gate decision and a delivery record. One night in fifty fails.
"""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

sys.path.extend(str(Path(__file__).parents[1] / "tests" / name) for name in ("", "history", "gate", "run"))

from git_http_server import Traffic, serve_git
from history_builder import add_invocation, open_test_history
from life_model import MESH, POLICY, ROUTES, SCENARIO, SCENARIOS
from life_oracle import Scenario
from msgspec import structs

from meshkit_chaos.gate.stored_decisions import StoredDecisions, store_decision
from meshkit_chaos.git import config_variables
from meshkit_chaos.history.evidence_archives import collect_evidence
from meshkit_chaos.history.notification_delivery_files import encode_delivery

DAY = 86_400 * 10**9
GATE = "gate check --policy-ref main --overrides-ref main --subject commit=main"
PULLS = {"partial": "--passes-since 30d --commit main --no-logs", "full": ""}


class Webhook(BaseHTTPRequestHandler):
    """Accepts every notification."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")


def tool(line: str, *, code: int = 0) -> None:
    done = subprocess.run([sys.executable, "-m", "meshkit_chaos", *line.split()], capture_output=True, text=True, check=False)
    if done.returncode != code:
        sys.exit(f"{line}: {done.stdout}{done.stderr}")


def git(line: str) -> None:
    subprocess.run(["git", "-c", "user.name=Jo", "-c", "user.email=jo@example.org", *line.split()], check=True)


def create_project() -> None:
    """Commit a project, and record a red night, a green night, and a history with a real decision and delivery."""
    scenarios = (SCENARIO.format(one=Scenario(number, f"s{number}", 2)) for number in range(5))
    Path("chaos-scenarios.yaml").write_text(SCENARIOS + "".join(scenarios))
    Path("chaos-gate.yaml").write_text(POLICY)
    Path("chaos-notify.yaml").write_text(ROUTES % "mesh")
    Path("mesh.yaml").write_text(MESH % 3)
    tool("run --out red --subject branch=main", code=1)
    Path("mesh.yaml").write_text(MESH % 1)
    for line in ("init -q -b main", "add *.yaml", "commit -qm Start"):
        git(line)
    tool("run --out green --subject branch=main --subject commit=main")
    for line in ("notify send red", "history import green", GATE):
        tool(f"{line} --history sample")


def create_remote(nights: int) -> None:
    """Fill the repository ``NIGHTS.git`` with copies of the recorded nights."""
    red, green = collect_evidence(Path("red")), collect_evidence(Path("green"))
    with open_test_history(Path("sample")) as sample, open_test_history(Path(f"past-{nights}")) as history:
        decision, delivery = StoredDecisions(sample.store).newest()[0], sample.deliveries()[0]
        for age in range(nights, 0, -1):
            at, commit = time.time_ns() - age * DAY, hashlib.sha256(b"%d" % age).hexdigest()[:40]
            add_invocation(history, green if age % 50 else red, at=at, branch="main", commit=commit)
            store_decision(history.store, structs.replace(decision, at=at))
            history.add_deliveries(dict([encode_delivery(structs.replace(delivery, key=commit, at=at))]))
    git(f"init -q --bare {nights}.git")
    git(f"-C {nights}.git config uploadpack.allowFilter true")
    tool(f"history push git:{nights}.git --history past-{nights}")


def measure_job(nights: int, pull_options: str) -> tuple[float, float, float]:
    """Run the job with an empty local history and a fresh copy of the remote. Return its seconds, megabytes and requests."""
    traffic = Traffic()
    shutil.rmtree("chaos-history", ignore_errors=True)
    with tempfile.TemporaryDirectory() as served, serve_git(Path(served), token="bench", traffic=traffic) as url:
        shutil.copytree(f"{nights}.git", Path(served, "mesh.git"))
        push, pull = f"history push git:{url}/mesh.git", f"history pull git:{url}/mesh.git {pull_options}"
        started = time.perf_counter()
        for line in ("history import green", push, pull, GATE, "notify send green", push):
            tool(line)
        return time.perf_counter() - started, traffic.size / 1e6, traffic.requests


def compare(sizes: list[int], repeats: int) -> None:
    """Print the medians of alternating runs, and their ratios to the first row."""
    create_project()
    for nights in sizes:
        create_remote(nights)
    cases = [(nights, pull) for pull in PULLS for nights in sizes]
    rounds = [{case: measure_job(case[0], PULLS[case[1]]) for case in cases} for _ in range(repeats)]
    medians = {case: [statistics.median(one[case][column] for one in rounds) for column in range(3)] for case in cases}
    first = medians[cases[0]]
    for (nights, pull), (seconds, size, requests) in medians.items():
        print(
            f"{nights:5} nights, {pull:7} pull: {seconds:5.1f} s ({seconds / first[0]:.1f}x), "
            f"{size:5.2f} MB ({size / first[1]:.1f}x), {requests:.0f} requests"
        )
    print(f"load average: {os.getloadavg()[1]:.1f}")


def main() -> None:
    """Run the comparison in a temporary directory."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nights", type=int, nargs="+", default=[10, 1000])
    parser.add_argument("--repeats", type=int, default=3)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), HTTPServer(("127.0.0.1", 0), Webhook) as hook:
        threading.Thread(target=hook.serve_forever, daemon=True).start()
        for name in [name for name in os.environ if name.startswith("MESHKIT_CHAOS_")]:  # never write to a real history
            del os.environ[name]
        os.environ.update(config_variables([("http.extraheader", "Authorization: bearer bench")]))
        os.environ.update(
            HOOK=f"http://127.0.0.1:{hook.server_port}", HOOK_SECRET="x" * 32, MESHKIT_CHAOS_STATE=f"{folder}/state"
        )
        compare(options.nights, options.repeats)
        hook.shutdown()


if __name__ == "__main__":
    main()
