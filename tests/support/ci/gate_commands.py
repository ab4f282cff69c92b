"""Commands and project settings for tests that record runs and follow the gate's advice."""

import contextlib
import shlex
import tempfile

from meshkit_chaos.cli.app import run

NIGHT = "run --seed=1 --subject=commit=HEAD --subject=branch=main --subject=trigger=nightly"
MANUAL = "run --seed=2 --subject=commit=HEAD --subject=branch=main"
ONLY_BIG = ["environments: [big.yaml]", "clusters: [{id: us, environment: big.yaml}]"]
BOTH = [
    "environments: [big.yaml, simulated-mesh.yaml]",
    "clusters: [{id: us, environment: big.yaml}, {id: eu, environment: simulated-mesh.yaml}]",
]


def record(command, directory="."):
    with tempfile.TemporaryDirectory() as out:
        with contextlib.chdir(directory):
            code = run([*shlex.split(command.rpartition("meshkit-chaos ")[2]), f"--out={out}"])
        assert run(["history", "import", out]) == 0
    return code


def follow(decision):
    """Make the suggested runs for the first scenario, and return the worst exit code."""
    assert not decision["open"]
    return max(record(line) for line in decision["items"][0]["commands"] if " gate override " not in line)
