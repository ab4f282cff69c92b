"""Does ``power-loss`` find PostgreSQL's ``synchronous_commit=off``, and do requests keep flowing until the crash?

    python bench/power_loss.py             20 runs of each setting, half of them on a busy machine, in about ten minutes
    python bench/power_loss.py --runs 4

It needs root, and Debian's PostgreSQL. A run's pause is its longest time without a new request in the 200 ms before the first
request that the crash made fail.
"""

import argparse
import json
import shutil
import statistics
import subprocess
import sys
import tempfile
from contextlib import nullcontext
from importlib import resources
from itertools import pairwise
from pathlib import Path

from busy_machines import TOOL, busy_machine

START = 'test -d data || initdb -A trust data; exec postgres -D data -k . -h "$0" -p "$1" -c synchronous_commit="$2"'
ENVIRONMENT = {
    "version": 1,
    "name": "postgres",
    "kind": "process",
    "user": "postgres",
    "disk": "256mb",
    "vars": {"commit": "on"},
    "members": ["db"],
    "ports": ["sql"],
    "env": {"PATH": ":".join([*map(str, Path("/usr/lib/postgresql").glob("*/bin")), "/usr/bin", "/bin"])},
    "command": ["/bin/sh", "-c", START, "${member.host}", "${member.port.sql}", "${var.commit}"],
    "ready": {"command": ["pg_isready", "-h", "${member.host}", "-p", "${member.port.sql}"], "within": "60s"},
}
PROGRAM = {"command": [sys.executable, "-IS", "postgres_client.py"], "operations": ["add", "read"]}
SCENARIOS = {
    "version": 1,
    "environment": "postgres.yaml",
    "indicators": {"up": {"probe": {"tcp": {"address": "${member.host}:${member.port.sql}"}, "every": "500ms"}}},
    "workloads": {"rows": {"model": "set", "clients": 2, "every": "10ms", "program": PROGRAM}},
    "scenarios": [
        {
            "id": "power-cut",
            "title": "No acknowledged row is lost",
            "steady_state": {"for": "2s", "within": "30s", "indicators": ["up"]},
            "spread": "1s",
            "steps": [{"fault": "power-loss", "target": {"count": 1}, "hold": "200ms"}],
            "objectives": [{"consistent": "rows"}],
        }
    ],
}


def run_once(project: Path, commit: str, seed: int) -> tuple[str, float]:
    """Return a run's verdict, and the pause in its requests before the crash, in ms."""
    out = project / f"results-{commit}-{seed}"
    options = ["--allow-commands", "--retries=0", f"--var=commit={commit}", f"--seed={seed}", f"--out={out}"]
    subprocess.run([TOOL, "run", *options], cwd=project, capture_output=True, check=False)
    export = [TOOL, "export-history", out / "runs/power-cut/001", "--workload", "rows"]
    events = [json.loads(line) for line in subprocess.check_output(export).splitlines()]
    crash = next(number for number, event in enumerate(events) if event["type"] in ("fail", "info") and number > 20)
    starts = [event["time"] for event in events[:crash] if event["type"] == "invoke"]
    pause = max(later - earlier for earlier, later in pairwise(starts) if later > starts[-1] - 200e6) / 1e6
    verdict = json.loads((out / "verdict.json").read_text())["scenarios"][0]["verdict"]
    sys.stderr.write(f"synchronous_commit={commit}, seed {seed}: {verdict}, pause {pause:.0f} ms\n")
    return verdict, pause


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=20, help="runs of each setting")
    half = parser.parse_args().runs // 2
    sys.stdout.write("| synchronous_commit | Machine | Runs | Passed | Failed | Median pause | Longest pause |\n")
    sys.stdout.write("|---|---|---|---|---|---|---|\n")
    with tempfile.TemporaryDirectory() as temporary:
        project = Path(temporary)
        shutil.copy(str(resources.files("meshkit_chaos") / "packs/patroni/postgres_client.py"), project)
        (project / "postgres.yaml").write_text(json.dumps(ENVIRONMENT))
        (project / "chaos-scenarios.yaml").write_text(json.dumps(SCENARIOS))
        for first, (machine, load) in zip((0, half), {"quiet": nullcontext, "busy": busy_machine}.items(), strict=True):
            for commit in ("off", "on"):
                with load():
                    verdicts, pauses = zip(*(run_once(project, commit, first + run) for run in range(half)), strict=True)
                counts = f"{half} | {verdicts.count('pass')} | {verdicts.count('fail')}"
                sys.stdout.write(
                    f"| {commit} | {machine} | {counts} | {statistics.median(pauses):.0f} ms | {max(pauses):.0f} ms |\n"
                )
                sys.stdout.flush()


if __name__ == "__main__":
    main()
