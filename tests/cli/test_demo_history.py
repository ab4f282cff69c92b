"""Tests for `demo --history` with only its newest nightly runs. `tests/docs` covers all ninety."""

from __future__ import annotations

import json
import shlex
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.data_source_assembly import build_sources
from meshkit_chaos.demo_history.notifications import WebhookReceivers
from meshkit_chaos.demo_history.simulated_nights import NIGHT_COUNT, OVERRIDE_NIGHT, RELEASE_NIGHTS, fake_commit_hash
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.gate.audit_log import GateLog, verify_log
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.notify.outbox import Outbox

NEWEST_NIGHT_COUNT = NIGHT_COUNT - OVERRIDE_NIGHT


@pytest.mark.slow
def test_demo_history_has_runs_notifications_and_decisions(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The demo leaves two branches, a blocked gate that an override opened, delivered messages and working commands."""
    out = tmp_path / "made by a demo"
    assert (
        run(
            [
                "demo",
                "--history",
                "--nights",
                str(NEWEST_NIGHT_COUNT),
                "--today",
                "2026-11-25",
                "--out",
                str(out),
                "--format",
                "json",
            ]
        )
        == 0
    )
    made = json.loads(capsys.readouterr().out)

    with open_history(str(out / "chaos-history")) as history:
        subjects = [one.subject for one in history.invocations()]
        deliveries = Outbox(history.database).newest(1000)
    branches = [one["branch"] for one in subjects]
    assert (branches.count("main"), branches.count("release/1.1")) == (
        NEWEST_NIGHT_COUNT,
        sum(one >= OVERRIDE_NIGHT for one in RELEASE_NIGHTS),
    )
    assert {"first-failure", "still-failing", "summary", "gate-opened", "override-used"} <= {
        one.action.occasion for one in deliveries
    }
    assert max(one.attempts for one in deliveries if one.state == "delivered") == 5, "the receiver was away for four requests"

    chain = verify_log(GateLog(out / "chaos-gate-log.jsonl").read())
    assert chain.problems == ()
    of_accepted = [one.body for one in chain.entries if one.body["subject"]["commit"] == fake_commit_hash(OVERRIDE_NIGHT)]
    assert [body["open"] for body in of_accepted] == [False, True]
    assert [item["scenario"] for item in of_accepted[1]["items"] if item["code"] == "waived"] == ["rebalanced-after-restart"]
    merged = subprocess.run(["git", "log", "--format=%s", "main"], cwd=out, capture_output=True, text=True, check=True).stdout
    assert "Accept the slower rebalancing" in merged.split("\n")[0]

    export, serve = map(shlex.split, made["commands"])
    assert serve[1:3] == ["dashboard", "serve"]
    assert run(export[1:]) == 0
    assert "waived" in (out / "site" / "grid.html").read_text()
    assert "--overrides-ref=main" in export, "without a ref they are shown, and decide nothing"
    given = {
        "policy": out / "chaos-gate.yaml",
        "overrides": out / "chaos-overrides.yaml",
        "log": None,
        "compare": "",
        "project": "",
    }
    with open_history(str(out / "chaos-history")) as history:
        read = [build_sources(history, **given, overrides_ref=ref).gate_files.overrides() for ref in ("main", None)]
    assert [one.protected for one in read] == [True, False]


@pytest.mark.parametrize("words", [("--nights", "3"), ("--today", "2026-11-25"), ("--history", "--nights", "91")])
def test_invalid_demo_options_are_rejected(words: tuple[str, ...], tmp_path: Path) -> None:
    """History options without --history, and more nights than exist, are usage errors."""
    assert run(["demo", *words, "--out", str(tmp_path / "out")]) == 4
    assert list(tmp_path.iterdir()) == []


def test_failure_to_listen_on_loopback_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    """The demo fails with a message instead of waiting for receivers that never started."""

    def deny(*_: object, **__: object) -> None:
        raise PermissionError(1, "not permitted")

    monkeypatch.setattr("meshkit_chaos.demo_history.notifications.serve_on_loopback", deny)
    with pytest.raises(CannotRun, match="cannot listen on loopback"), WebhookReceivers(ManualClock()).run_in_background():
        raise AssertionError
