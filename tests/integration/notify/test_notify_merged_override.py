"""Notifications about a build whose override was merged, in a real git repository."""

import re
from pathlib import Path

from meshkit_chaos.gate.model import Decision
from meshkit_chaos.notify.decisions.gate import decide_gate
from meshkit_chaos.slo.json_codec import convert
from tests.support.gate.gate_commands import APPROVAL_OPTIONS, REFS, gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import MESH, SLOW
from tests.support.notify.notification_simulator import NotifySimulator, occasions
from tests.support.run.in_process_cli import command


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


def use_new_override(name):
    """Make a build that fails, merge an override for it, and check the gate with a log. Return the decision."""
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    imported_run()
    accept = ("--within", "9s", "--subject", "commit=HEAD", "--id", name, "--log", "log.jsonl")
    assert command("gate", "override", "a", "converge-one-leader", *accept, *APPROVAL_OPTIONS).code == 0
    commit_and_push()
    return gate_decision(build, (*REFS, "--log", "log.jsonl"))


def test_an_override_is_reported_although_the_log_has_later_decisions(tmp_path, monkeypatch):
    """Each use is reported once, with the name of the project."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-notify.yaml").write_text(
        "{version: 1, project: alpha, channels: [{id: pager, alertmanager: {url: 'https://alerts.invalid'}}],"
        " routes: [{id: all, to: [pager], occasions: [override-used]}]}"
    )
    assert use_new_override("first")["open"]
    assert use_new_override("second")["open"]
    assert not gate_decision("HEAD", (*REFS, "--log", "log.jsonl"))["open"]
    preview = command("notify", "preview", "--decision", "log.jsonl", "--format", "json").out
    assert [preview.count(f'"pager/override:{name}/') for name in ("first", "second")] == [1, 1]
    assert re.search(r"project\W+alpha", preview)


def test_overrides_of_another_project_in_a_shared_log_are_no_renewals(tmp_path, monkeypatch):
    """The third override in the log is this project's first, so it needs no second approver."""
    log = ""
    for project, names in (("alpha", ("a1", "a2")), ("beta", ("b1",))):
        (tmp_path / project).mkdir()
        monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", project)
        start_repository(tmp_path / project, monkeypatch)
        Path("log.jsonl").write_text(log)
        assert all(use_new_override(name)["open"] for name in names)
        log = Path("log.jsonl").read_text()
