"""Tests that ``notify send`` reports a gate that a damaged history has closed, with the file and the repair command."""

import json
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.gate.decision.evaluate import close_decision
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.slo.json_codec import encode
from tests.support.gate.gate_builders import HOUR, make_decision, make_history, make_result
from tests.support.history.history_builder import evidence_of, write_results_dir
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.run.in_process_cli import command
from tests.support.run.virtual_runs import scenario_file_text, scenario_text

FAILING = scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 500ms}]"))
DAMAGE, REMEDY = "the file bundles/2026/11/second.tar.gz is damaged", "run `meshkit-chaos history repair`"


def many_failures() -> Decision:
    """Return a decision with more reasons than a message can list."""
    decision = make_decision(make_history(make_result("fail")))
    failed = next(item for item in decision.items if item.blocks)
    return structs.replace(decision, items=tuple(structs.replace(failed, scenario=f"s{number}") for number in range(300)))


@pytest.mark.parametrize("failed", [False, True], ids=["passed", "failed"])
@pytest.mark.parametrize("before", ["open", "failure", "other damage"])
def test_damage_is_reported_with_its_remedy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failed: bool, before: str) -> None:
    """The routes of ``notify init``, which have no filters, report the damage once, whatever else closes the gate."""
    chat, tracker = FakeSlack(), FakeGitHub(token="ghp_made_up")
    monkeypatch.chdir(tmp_path)
    for name, value in (("SLACK_TOKEN", chat.token), ("GITHUB_TOKEN", tracker.token), ("MESHKIT_CHAOS_STATE", tmp_path)):
        monkeypatch.setenv(name, str(value))
    passing = make_decision(make_history(make_result("pass")))
    earlier = {
        "open": passing,
        "failure": many_failures(),
        "other damage": close_decision(many_failures(), "the file bundles/2026/11/first.tar.gz is damaged", REMEDY),
    }[before]
    damaged = close_decision(many_failures() if failed else passing, DAMAGE, REMEDY)
    results = write_results_dir(evidence_of(FAILING if failed else None), tmp_path / "out")
    assert command("notify", "init").code == 0
    with serve_in_thread(chat) as chat_url, serve_in_thread(tracker) as tracker_url:
        routes = Path("chaos-notify.yaml")
        text = routes.read_text().replace("slack: {channel", f"slack: {{api: '{chat_url}/api', channel")
        routes.write_text(text.replace("github: {token", f"github: {{api: '{tracker_url}', repository: acme/mesh, token"))
        for decision, folders in ((structs.replace(earlier, at=earlier.at - 24 * HOUR), []), *[(damaged, [results])] * 2):
            Path("decision.json").write_bytes(encode(decision))
            ended = command("notify", "send", *folders, "--decision", "decision.json", "--history", tmp_path / "h")
            assert ended.code == 0, ended
    (message,) = (text for one in chat.messages if DAMAGE in (text := json.dumps(one["blocks"])))
    assert REMEDY in message
