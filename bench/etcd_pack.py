"""Time the nightly run of the etcd pack with ``jobs: auto``, against runs that follow one another.

``python bench/etcd_pack.py [--nights 5] [--single PROGRAM]`` runs the pack once with single runs, and then for some nights side
by side. PROGRAM is another ``meshkit-chaos`` for the single runs, such as a release. All runs have one seed, so that their
recovery times can be compared. The machine should be idle.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

TOOL = (sys.executable, "-m", "meshkit_chaos")


class Night(NamedTuple):
    seconds: float
    runs: int
    verdicts: dict[str, str]
    times: dict[tuple[str, str], float]
    """The middle of each measured interval, by scenario and objective."""


def run_night(program: tuple[str, ...], *, is_single: bool) -> Night:
    with tempfile.TemporaryDirectory() as scratch:
        folder, variables = Path(scratch, "project"), os.environ | {"MESHKIT_CHAOS_STATE": f"{scratch}/state"}
        subprocess.run([*program, "init", "--mesh=etcd", folder], check=True, capture_output=True)
        project = folder / "chaos-project.yaml"
        project.write_text(project.read_text().replace("jobs: auto\n", "" if is_single else "jobs: auto\n"))
        for words in (["init", "-b", "main"], ["add", "."], ["-c", "user.name=a", "-c", "user.email=a@b", "commit", "-m", "a"]):
            subprocess.run(["git", *words], cwd=folder, check=True, capture_output=True)
        start = time.perf_counter()
        command = [*program, "ci", "run", "--trusted-branch=main", "--seed=1"]
        subprocess.run(command, cwd=folder, env=variables, check=False, capture_output=True)
        seconds = time.perf_counter() - start
        found = [json.loads(file.read_text()) for file in folder.glob("chaos-results/*/verdict.json")]
    runs = [run for invocation in found for run in invocation["runs"]]
    return Night(
        seconds=seconds,
        runs=len(runs),
        verdicts={result["scenario"]: result["verdict"] for invocation in found for result in invocation["scenarios"]},
        times={
            (run["scenario"], finding["id"]): (measured["lo"] + measured["hi"]) / 2
            for run in runs
            for finding in run["findings"]
            if (measured := finding.get("measured")) and measured.get("lo") and measured.get("hi")
        },
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nights", type=int, default=5)
    parser.add_argument("--single", metavar="PROGRAM")
    arguments = parser.parse_args()
    single = run_night((arguments.single,) if arguments.single else TOOL, is_single=True)
    others = {name: verdict for name, verdict in single.verdicts.items() if verdict != "pass"}
    print(
        f"single: {single.seconds:.0f} s, {single.runs} runs of {len(single.verdicts)} scenarios, not passed: {others}",
        flush=True,
    )
    for number in range(1, arguments.nights + 1):
        night = run_night(TOOL, is_single=False)
        changed = {name: night.verdicts.get(name) for name, was in single.verdicts.items() if night.verdicts.get(name) != was}
        ratios = [night.times[key] / single.times[key] for key in night.times.keys() & single.times.keys()]
        print(
            f"night {number}: {night.seconds:.0f} s ({night.seconds / single.seconds:.2f} times), {night.runs} runs, "
            f"median ratio of {len(ratios)} recovery times {statistics.median(ratios):.2f}, other verdicts: {changed}",
            flush=True,
        )


if __name__ == "__main__":
    main()
