"""Tests that a member's exit is recorded when it happens, also while the run only waits to end."""

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.versioned_servers import ONE, add_set_workload, write_project


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "phase"),
    [
        ("upgrade", "verification"),
        pytest.param("restart", "verification", marks=pytest.mark.nightly),
        pytest.param("upgrade", "final read", marks=pytest.mark.nightly),
    ],
)
def test_an_exit_is_noticed_during_the_last_waits(sandbox, tmp_path, fault, phase):
    """Each member exits 10 s after its restart. The run is already waiting for `a` when `b` exits."""
    first, second = (ONE | {"fault": fault, "target": {"names": [name]}} for name in "ab")
    versions = {"other" if fault == "upgrade" else "own": "old-lasts-10"}
    steps = first, {"wait": "6s"}, second, {"wait": "5s"}
    write_project(tmp_path, {"from": {"binaries": {"server": "other.py"}}}, *steps, **versions)
    if phase == "final read":
        add_set_workload(tmp_path)
    else:
        scenarios = tmp_path / "chaos-scenarios.yaml"
        scenarios.write_text(scenarios.read_text().replace('"within": "3s"\n', '"within": "15s"\n', 1))
    run = sandbox.run("trial")
    assert run.ended(within=120) != 0, run.said()
    record = run.record()
    (died,) = (entry for entry, event in record.of(ev.MemberDied) if event.member == "b")
    end, _ = record.last(ev.WorkloadFinished if phase == "final read" else ev.FingerprintTaken)
    assert any(died.seq < entry.seq < end.seq for entry, _ in record.of(ev.SamplesFlushed)), run.said()
    if fault == "upgrade":
        (failed,) = (entry for entry, event in record.of(ev.StartFailed) if event.member == "b")
        assert failed.seq < end.seq
        assert "b did not stay up with the new version" in str(run.verdict().findings)
