"""Real systems beside four CPU-bound processes on two CPUs: do healthy ones pass, and do slow ones still fail?

    python bench/busy_machines.py                         everything, in about an hour
    python bench/busy_machines.py --runs 20 --only etcd   fewer runs of the rows that contain a word

Each run is one ``meshkit-chaos run`` command with its default retries. It needs etcd on the PATH, as from the ``lab`` extra.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import yaml

TOOL = Path(sys.executable).with_name("meshkit-chaos")
CPUS, HOGS, SLOW_RUNS = 2, 4, 10


@dataclass(frozen=True)
class System:
    """A pack, the scenarios that are run in turn, and etcd's election timeout if the system is made slow."""

    name: str
    pack: str
    scenarios: tuple[str, ...]
    election_ms: int = 0


SYSTEMS = (
    System("etcd, healthy", "etcd", ("leader-killed", "leader-frozen", "leader-stopped", "follower-killed")),
    System("MeshKit stand-in, healthy", "meshkit", ("leader-crashed", "leader-stopped", "leader-frozen", "node-lost")),
    System("etcd, election timeout 10 s", "etcd", ("leader-killed",), election_ms=10_000),
    System("etcd, election timeout 6 s", "etcd", ("leader-killed",), election_ms=6_000),
)


@contextmanager
def busy_machine() -> Iterator[None]:
    """Confine this process and its children to two CPUs, and keep those busy. Each hog gets its own scheduling group."""
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:CPUS])
    hogs = [subprocess.Popen([sys.executable, "-ISc", "while True: pass"], start_new_session=True) for _ in range(HOGS)]
    try:
        yield
    finally:
        for hog in hogs:
            hog.kill()
            hog.wait()


def run_once(system: System, project: Path, seed: int) -> tuple[str, int]:
    """Run one scenario, and return the worst verdict of its blocking objectives and the number of attempts."""
    scenario, out = system.scenarios[seed % len(system.scenarios)], project / f"results-{seed}"
    command = [TOOL, "run", scenario, "--seed", str(seed), "--out", out]
    subprocess.run(command, cwd=project, capture_output=True, check=False)
    (result,) = json.loads((out / "verdict.json").read_text())["scenarios"]
    known_failures = yaml.safe_load((project / "chaos-gate.yaml").read_text()).get("known_failures", ())
    known = {entry["objective"] for entry in known_failures if entry["scenario"] == scenario}
    verdicts = {verdict for name, verdict in result["objectives"].items() if name not in known}
    verdict = "fail" if "fail" in verdicts else "pass" if verdicts == {"pass"} else "undecided"
    sys.stderr.write(f"{system.name}: {scenario}, seed {seed}: {verdict} after {len(result['runs'])}\n")
    return verdict, len(result["runs"])


def measure(system: System, project: Path, *, runs: int, jobs: int) -> str:
    """Return a system's row of the table."""
    project.mkdir()
    subprocess.run([TOOL, "init", "--mesh", system.pack], cwd=project, capture_output=True, check=True)
    for path in project.glob("*.yaml") if system.election_ms else ():  # the first election must fit into the waits too
        text = path.read_text().replace("--election-timeout=1000", f"--election-timeout={system.election_ms}")
        path.write_text(text.replace("within: 20s", "within: 60s"))
    with ThreadPoolExecutor(jobs) as pool:
        results = list(pool.map(partial(run_once, system, project), range(runs)))
    counts, retried = Counter(verdict for verdict, _ in results), sum(attempts > 1 for _, attempts in results)
    return f"| {system.name} | {runs} | {counts['pass']} | {counts['fail']} | {counts['undecided']} | {retried} |"


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=50, help="runs of each healthy system")
    parser.add_argument("--jobs", type=int, default=1, help="runs at a time, which add to the load")
    parser.add_argument("--only", default="", help="measure only the systems whose name contains this")
    parser.add_argument("--keep", type=Path, help="keep the results in this directory")
    options = parser.parse_args()
    sys.stdout.write("| System | Runs | Passed | Failed | Undecided | Needed a retry |\n|---|---|---|---|---|---|\n")
    with tempfile.TemporaryDirectory() as temporary, busy_machine():
        for index, system in enumerate(SYSTEMS):
            if options.only in system.name:
                runs = min(options.runs, SLOW_RUNS) if system.election_ms else options.runs
                row = measure(system, (options.keep or Path(temporary)) / str(index), runs=runs, jobs=options.jobs)
                sys.stdout.write(row + "\n")
                sys.stdout.flush()


if __name__ == "__main__":
    main()
