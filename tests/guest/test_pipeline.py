"""Runs the commands of a generated GitHub job on an imitation of a hosted runner."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from tests.support.conformance.fault_matrix import variants
from tests.support.guest.hosted_runner import VERDICTS, HostedRunner
from tests.support.guest.small_project import DISK, NETWORK, ONE_MEMBER, environment_file, scenario_file, steps_of

FAULTS = {"cpu-pressure": ONE_MEMBER, "latency": NETWORK, "power-loss": ONE_MEMBER + DISK}
GITHUB = {
    "CI": "true",
    "GITHUB_ACTIONS": "true",
    "GITHUB_EVENT_NAME": "schedule",
    "GITHUB_REF": "refs/heads/main",
    "GITHUB_REPOSITORY": "acme/mesh",
    "GITHUB_RUN_ID": "1",
    "GITHUB_RUN_NUMBER": "1",
}
PUBLISH = """
git add . && git -c user.name=Dev -c user.email=dev@example.com commit -qm Start
git clone -q --bare . ../origin.git && git remote add origin ../origin.git && git fetch -q origin
"""


def scripts(steps: list[dict[str, Any]], workspace: Path) -> Iterator[str]:
    """Yield the scripts of a job's steps, and of the repository's own actions that they use."""
    for step in steps:
        if "run" in step:
            yield step["run"]
        elif step["uses"].startswith("./"):
            yield from scripts(
                yaml.safe_load((workspace / step["uses"] / "action.yml").read_text())["runs"]["steps"], workspace
            )


def test_nightly_job_prepares_its_runner(runner: HostedRunner) -> None:
    """Without edits, the job gives a verdict for faults that need a cgroup, a network and root. The user owns all files."""
    for variant in variants():
        if (name := variant.kind) in FAULTS:
            runner.write(f"{name}.yaml", environment_file(FAULTS[name]))
            runner.write(f"chaos-scenarios-{name}.yaml", scenario_file({name: steps_of([variant])}, f"{name}.yaml"))
    files = " ".join(f"--file chaos-scenarios-{name}.yaml" for name in FAULTS)
    runner.step(f"git init -q -b main .\nmeshkit-chaos pipelines init github {files} --install true --spread 1s\n{PUBLISH}")

    job = yaml.safe_load((runner.workspace / ".github/workflows/chaos-nightly.yml").read_text())["jobs"]["chaos"]
    variables = GITHUB | job["env"] | {"GITHUB_STEP_SUMMARY": str(runner.write("../summary.md", "")), "CHAOS_RETRIES": "0"}
    for script in scripts(job["steps"], runner.workspace):
        runner.step(script, variables, codes=VERDICTS if " ci run " in script else (0,))

    reports = (runner.workspace / "chaos-results").glob("*/verdict.json")
    verdicts = {run["scenario"]: run["verdict"] for report in reports for run in json.loads(report.read_text())["runs"]}
    assert verdicts.keys() == FAULTS.keys()
    assert {*verdicts.values()} <= {"pass", "inconclusive"}
    assert {*runner.effective_faults("chaos-results")} == FAULTS.keys()
