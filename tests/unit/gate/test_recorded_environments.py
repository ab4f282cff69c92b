"""The gate compares an environment from a run's record with one that it loads from git."""

import msgspec
import pytest

from meshkit_chaos.gate.decision.strictness import find_environment_relaxations
from meshkit_chaos.scenario.loading import load_environment


def load(keys):
    loaded = load_environment(f"{{version: 1, name: lab, {keys}}}".encode(), path="lab.yaml")
    assert loaded.value, loaded.problems
    return loaded.value


@pytest.mark.parametrize(
    "keys",
    [
        "kind: compose, members: [a], compose: {files: [own.yaml]}",
        "kind: compose, members: [a], compose: {files: [a.yaml, b.yaml], profiles: [own]}",
        "kind: compose, members: [a], compose: {project: own}",
        "kind: kubernetes, members: {statefulset: a, count: 3}, deploy: {manifests: [own.yaml]}",
    ],
)
def test_a_recorded_environment_is_as_strict_as_its_file(keys):
    """A real change is still reported."""
    recorded = msgspec.structs.replace(load(keys), settings=msgspec.json.decode(msgspec.json.encode(load(keys).settings)))
    assert find_environment_relaxations(load(keys), recorded) == ()
    assert find_environment_relaxations(load(keys.replace("own", "other")), recorded)
