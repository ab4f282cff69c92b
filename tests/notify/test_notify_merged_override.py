"""Notifications about a build whose override was merged, in a real git repository."""

from __future__ import annotations

from pathlib import Path

from gate_repository import git
from in_process_cli import command
from life_model import MESH, SLOW
from notification_simulator import NotifySimulator, occasions
from real_repository import APPROVAL_OPTIONS, commit_and_push, gate_decision, imported_run, start_repository

from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.json_codec import convert
from meshkit_chaos.notify.gate_notification_decisions import decide_gate


def test_gate_opened_is_sent_after_a_check_of_the_merge_commit(tmp_path, monkeypatch):
    """The commit that only merges the override is the same build as far as notifications are concerned."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    imported_run()
    decisions = [gate_decision(build)]
    assert (
        command(
            "gate", "override", "a", "converge-one-leader", "--within", "9s", "--subject", "commit=HEAD", *APPROVAL_OPTIONS
        ).code
        == 0
    )
    monkeypatch.setenv("GIT_COMMITTER_DATE", f"@{int(git('log', '-1', '--format=%ct')) + 60} +0000")
    decisions += [gate_decision(commit_and_push()), gate_decision(build)]
    world = NotifySimulator()
    for one in (convert(found, Decision) for found in decisions):
        actions = decide_gate(one, history=world.history, deliveries=world.told, routing=world.routing, now=one.at)
        world.take(actions)
        world.deliver(one.at)
    assert "gate-opened" in occasions(actions)
