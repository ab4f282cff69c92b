"""Notifications about a build whose override was merged, in a real git repository."""

from __future__ import annotations

from pathlib import Path

from command_lines import command
from gate_repository import git
from life_model import MESH, SLOW
from notify_worlds import World, occasions
from real_repository import PEOPLE, decision, imported_run, pushed, start

from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.json_codec import convert
from meshkit_chaos.notify.gate_decisions import decide_gate


def test_the_gate_opened_message_follows_a_check_of_the_merge_commit(tmp_path, monkeypatch):
    """The commit that only merges the override is the same build as far as notifications are concerned."""
    start(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = pushed()
    imported_run()
    decisions = [decision(build)]
    assert (
        command("gate", "override", "a", "converge-one-leader", "--within", "9s", "--subject", "commit=HEAD", *PEOPLE).code == 0
    )
    monkeypatch.setenv("GIT_COMMITTER_DATE", f"@{int(git('log', '-1', '--format=%ct')) + 60} +0000")
    decisions += [decision(pushed()), decision(build)]
    world = World()
    for one in (convert(found, Decision) for found in decisions):
        actions = decide_gate(one, history=world.history, deliveries=world.told, routing=world.routing, now=one.at)
        world.take(actions)
        world.deliver(one.at)
    assert "gate-opened" in occasions(actions)
