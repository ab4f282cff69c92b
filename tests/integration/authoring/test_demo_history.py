"""Tests for `demo --history` with only its newest nightly runs. A soak test covers all ninety."""

import html
import json
import re
import shlex
import subprocess
from contextlib import chdir
from itertools import pairwise
from pathlib import Path

import pytest

from meshkit_chaos.authoring.demo_history.notifications import WebhookReceivers
from meshkit_chaos.authoring.demo_history.simulated_nights import (
    NIGHT_COUNT,
    OVERRIDE_NIGHT,
    RELEASE_NIGHTS,
    describe_binary,
    fake_commit_hash,
    list_nights,
)
from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.cli.app import run
from meshkit_chaos.dashboard.live_sources import build_sources
from meshkit_chaos.dashboard.urls import run_page
from meshkit_chaos.gate.log.audit import GateLog, verify_log
from meshkit_chaos.history.model import PastRun, PastScenario, ResultQuery
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.views.rerun_command import format_run_command
from meshkit_chaos.notify.outbox.table import Outbox
from meshkit_chaos.slo import Duration

NEWEST_NIGHT_COUNT = NIGHT_COUNT - OVERRIDE_NIGHT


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


@pytest.fixture(scope="module")
def demo(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a demo of three nights, with the exported dashboard in `site`."""
    with chdir(tmp_path_factory.mktemp("demo")):
        assert run(["demo", "--history", "--nights", "3", "--out", "nights"]) == 0
        assert run(["dashboard", "export", "nights/site", "--history=nights/chaos-history"]) == 0
        return Path("nights").absolute()


def read_results(demo: Path) -> list[PastScenario]:
    """Return the demo's results, newest first."""
    with open_history(str(demo / "chaos-history")) as history:
        return list(history.results(ResultQuery()))


def read_run_page(demo: Path, past: PastRun) -> str:
    return html.unescape((demo / "site" / run_page(past.run)).read_text(encoding="utf-8"))


def test_run_page_shows_what_the_members_logged(demo: Path) -> None:
    """The logs tell of the start, the fault, the election and the recovery."""
    result = next(result for result in read_results(demo) if result.scenario == "leader-killed")
    page = read_run_page(demo, result.runs[0])
    for line in (
        f"starting mesh 1.2 ({result.subject['commit'][:7]})",
        "connection to node-1 reset by peer",
        "leader election started",
        "became leader in term 2",
        "the leader is node-2",
    ):
        assert line in page


def test_every_build_has_a_binary_and_stays_simulated(demo: Path) -> None:
    """The Binaries page lists a digest for each commit, and no result counts as evidence about a real build."""
    results = read_results(demo)
    digests = {binary.digest for result in results for past in result.runs for binary in past.executables}
    assert len(digests) == len(list_nights(3))
    page = (demo / "site" / "binaries.html").read_text(encoding="utf-8")
    assert all(digest[:16] in page for digest in digests)
    assert all(result.simulated for result in results)


def test_binary_grows_with_one_jump() -> None:
    """Each build of main is larger than the one before, and one is larger by more than 2 %."""
    sizes = [describe_binary(night).size for night in list_nights() if night.branch == "main"]
    growth = sorted(after / before for before, after in pairwise(sizes))
    assert 1 < growth[0] <= growth[-2] < 1.02 < growth[-1]


def test_commands_reproduce_the_verdicts(demo: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """In the demo's directory, a run's command gives its verdict. A failure has the same objective and about the same time."""
    examples = {(result.scenario, past.verdict): (result, past) for result in read_results(demo) for past in result.runs}
    assert {scenario for scenario, verdict in examples if verdict == "fail"} == {
        "rebalanced-after-restart",
        "replica-catches-up",
    }
    monkeypatch.chdir(demo)
    for (scenario, verdict), (result, past) in examples.items():
        (on_page,) = re.findall(r"<code>(meshkit-chaos run [^<]*--seed[^<]*)</code>", read_run_page(demo, past))
        offset = [] if past.moment is None else ["--offset", str(Duration(past.moment))]
        from_history = format_run_command(scenario, result.context, ["--seed", str(past.seed), *offset])
        for number, command in enumerate((on_page, from_history)):
            out = tmp_path / f"{scenario}-{verdict}-{number}"
            assert run([*shlex.split(command)[1:], "--out", str(out)]) == {"pass": 0, "fail": 1}[verdict], command
            if verdict == "fail":
                with open_history(f"{out}-history", make=True) as history:
                    history.add(out)
                    (again,) = history.results(ResultQuery())[0].runs[0].objectives
                (missed,) = past.objectives
                assert (again.name, again.verdict) == (missed.name, "fail")
                assert again.lo == pytest.approx(missed.lo, rel=0.15)


@pytest.mark.parametrize("words", [("--nights", "3"), ("--today", "2026-11-25"), ("--history", "--nights", "91")])
def test_invalid_demo_options_are_rejected(words: tuple[str, ...], tmp_path: Path) -> None:
    """History options without --history, and more nights than exist, are usage errors."""
    assert run(["demo", *words, "--out", str(tmp_path / "out")]) == 4
    assert list(tmp_path.iterdir()) == []


def test_failure_to_listen_on_loopback_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    """The demo fails with a message instead of waiting for receivers that never started."""

    def deny(*_: object, **__: object) -> None:
        raise PermissionError(1, "not permitted")

    monkeypatch.setattr("meshkit_chaos.authoring.demo_history.notifications.serve_on_loopback", deny)
    with pytest.raises(CannotRun, match="cannot listen on loopback"), WebhookReceivers(ManualClock()).run_in_background():
        raise AssertionError
