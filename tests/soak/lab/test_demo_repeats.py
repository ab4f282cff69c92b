"""Tests for the ``demo`` command on real etcd, as the README describes it."""

import json

import pytest

from tests.support.lab.lab_runs import Sandbox

pytestmark = pytest.mark.usefixtures("etcd")

_WITHIN_S = 180.0
_MEANT_TO_FAIL = "leader-back-in-half-a-second"


def test_demo_runs_twice_in_a_row(sandbox: Sandbox) -> None:
    """Both times, every scenario has its expected verdict, including the deliberate failure, and nothing is left."""
    for out in ("first", "second"):
        code, stdout, stderr = sandbox.command("demo", "--out", str(sandbox.folder / out), "--format", "json", within=_WITHIN_S)
        assert code == 0, stderr
        answer = json.loads(stdout)
        assert [scenario["verdict"] for scenario in answer["scenarios"]].count("fail") == 1
        assert not sandbox.left()
        assert (sandbox.folder / out / "report.html").stat().st_size > 10_000
    code, _, _ = sandbox.command("judge", str(sandbox.folder / "first"))
    assert code == 1, "judged again, the demo's one failure is a failure"


def test_two_demos_run_concurrently(sandbox: Sandbox) -> None:
    """Concurrent demos share no port, directory or process. Each ends clean and has no unexpected failure.

    Together they load two cores too much for 200 ms scrapes, so a scenario may be inconclusive.
    """
    both = {out: sandbox.start("demo", "--out", str(sandbox.folder / out)) for out in ("left", "right")}
    for out, one in both.items():
        assert one.ended(within=_WITHIN_S) in (0, 1), one.said()
        answer = json.loads((sandbox.folder / out / "verdict.json").read_text(encoding="utf-8"))
        assert answer["environment"] == "clean", one.said()
        verdicts = {scenario["scenario"]: scenario["verdict"] for scenario in answer["scenarios"]}
        assert verdicts.pop(_MEANT_TO_FAIL) != "pass", one.said()
        assert len(verdicts) == 3
        assert "fail" not in verdicts.values(), one.said()
    assert not sandbox.left()
