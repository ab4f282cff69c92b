"""Tests that machine load is monitored only if the members run on this machine."""

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.sampling.machine_load import MACHINE_VARIABLE
from meshkit_chaos.run.targets.per_run import build_machine_monitor
from tests.support.run.virtual_runs import parse_test_environment


@pytest.mark.parametrize(
    ("kind", "host", "asked"),
    [
        ("process", "", True),
        ("simulated", "", False),
        ("attached", "127.0.0.1", True),
        ("attached", "localhost", True),
        ("attached", "::1", True),
        ("attached", "10.0.0.7", False),
        ("attached", "mesh.example.org", False),
    ],
)
def test_machine_is_monitored_only_for_local_members(
    kind: str, host: str, monkeypatch: pytest.MonkeyPatch, *, asked: bool
) -> None:
    """Load on the tool's machine says nothing about a remote system, and cannot excuse its failures."""
    monkeypatch.delenv(MACHINE_VARIABLE)
    lab = parse_test_environment()
    members = tuple(structs.replace(member, host=host) for member in lab.members)
    mesh = SimulatedEnvironment(lab, ManualClock(), marker="x")
    changed = structs.replace(lab, kind=kind, members=members)  # type: ignore[arg-type]  # one of the three
    assert (build_machine_monitor(mesh, changed) is not None) == asked
    monkeypatch.setenv(MACHINE_VARIABLE, "ignored")
    assert build_machine_monitor(mesh, changed) is None
