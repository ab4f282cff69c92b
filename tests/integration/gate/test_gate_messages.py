"""Tests of notifications in a real git repository: their commands work, links lead to the CI run, and builds stay separate."""

import json
import shlex
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.views.setting_changes import describe_other_changes
from meshkit_chaos.notify.outbox.enqueue import decide_and_enqueue
from meshkit_chaos.notify.outbox.table import Outbox
from tests.support.gate.gate_commands import APPROVAL_OPTIONS, REFS, gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, commit_fix, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, ROUTES, SLOW, write_scenarios
from tests.support.run.in_process_cli import command

GITHUB = {"GITHUB_SERVER_URL": "https://forge.invalid", "GITHUB_REPOSITORY": "team/alpha", "GITHUB_RUN_ID": "7"}
NIGHTLY = 'nightly: {cron: "* * * * *", grace: 1s, subject: {trigger: nightly}}\n'


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    start_repository(tmp_path, monkeypatch)
    Path("chaos-notify.yaml").write_text(ROUTES % "alpha")
    monkeypatch.delenv("HOOK", raising=False)  # keeps every message in the outbox


def notify_send(*words):
    """Run ``notify send`` and return the actions that it adds to the outbox."""
    before = len(outbox_actions())
    command("notify", "send", *words, "--wait", "0s")
    return outbox_actions()[before:]


def outbox_actions():
    with open_history(make=True) as opened:
        return [one.delivery.action for one in Outbox(opened.database).entries()]


def check_and_notify(commit):
    """Run ``gate check`` for a commit, and return the notifications for its decision."""
    command("gate", "check", *REFS, "--subject", f"commit={commit}", "--log", "results/gate.jsonl")
    return notify_send("--decision", "results/gate.jsonl")


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "options",
    [
        ("--env", "a slow mesh.yaml"),
        ("--file", "chaos/slow.yaml"),
        ("--file", "chaos/slow.yaml", "--spread", "3s", "--repeat", "2"),
    ],
)
def test_command_in_a_ticket_reproduces_the_failure(options):
    """The command repeats the failed run's options, because the default file and environment would pass."""
    Path("a slow mesh.yaml").write_text(MESH % SLOW)
    write_scenarios("a", file="chaos/slow.yaml")
    Path("chaos/slow.yaml").write_text(Path("chaos/slow.yaml").read_text().replace("mesh.yaml", "a slow mesh.yaml"))
    (line,) = [one.message.command for one in notify_send(imported_run(*options)) if one.occasion == "first-failure"]
    assert command(*shlex.split(line)[1:], "--out", "results/again").code == 1


def test_messages_link_to_the_ci_run_and_hold_the_whole_command(monkeypatch):
    """Messages carry the full command and link to the CI job that ran the scenarios, not to the one that notifies."""
    Path("mesh.yaml").write_text(MESH % SLOW)
    commit = commit_and_push()
    with monkeypatch.context() as job:
        for name, value in GITHUB.items():
            job.setenv(name, value)
        out = imported_run()
        (closed,) = check_and_notify(commit)
    url = "https://forge.invalid/team/alpha/actions/runs/7"
    for action in notify_send(out):
        assert {link.text: link.url for link in action.message.links} == {"report": f"{url}#artifacts", "CI run": url}
    assert [link.url for link in closed.message.links] == [url]
    assert [closed.message.command] == gate_decision()["items"][0]["commands"]
    assert not any("meshkit-chaos" in fact.value for fact in closed.message.facts)


def test_another_build_does_not_change_the_state_of_main():
    """Releasing an older build or a feature branch while main is blocked sends no "gate opened" message."""
    good = commit_and_push()
    imported_run()
    git("branch", "feature")
    Path("mesh.yaml").write_text(MESH % SLOW)
    bad = commit_and_push()
    imported_run()
    (closed,) = check_and_notify(bad)
    git("checkout", "-q", "feature")
    feature = commit_and_push()
    imported_run(branch="feature")
    git("checkout", "-q", "main")
    assert (closed.occasion, check_and_notify(good), check_and_notify(feature), check_and_notify(bad)) == (
        "gate-blocked",
        [],
        [],
        [],
    )
    Path("mesh.yaml").write_text(MESH % FAST)
    fixed = commit_and_push()
    imported_run()
    assert [(one.occasion, one.thread) for one in check_and_notify(fixed)] == [("gate-opened", closed.thread)]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("branch", "counts"), [("main", True), ("feature", False), ("release/1.0", False), ("refs/tags/v1", False)]
)
def test_only_the_default_branch_stands_in_for_the_nightly(branch, counts):
    """Only a run on the default branch counts as the nightly run, for both the gate and ``notify watch``."""
    Path("chaos-gate.yaml").write_text(Path("chaos-gate.yaml").read_text() + NIGHTLY)
    commit_and_push()
    imported_run("--subject", "trigger=nightly", branch=branch)
    assert gate_decision()["open"] == counts
    assert ("no nightly run is missing" in command("notify", "watch", "--wait", "0s").err) == counts


def test_changed_environment_counts_as_a_changed_setting():
    """A changed environment counts as a changed setting but a new commit does not, so commits are blamed only in the second
    case.
    """
    for takes in (FAST, FAST, SLOW):
        Path("mesh.yaml").write_text(MESH % takes)
        commit_and_push()
        imported_run()
    with open_history() as opened:
        third, second, first = opened.results(ResultQuery())
    assert (bool(describe_other_changes(first, second)), bool(describe_other_changes(second, third))) == (False, True)


def test_gate_suggests_no_rerun_after_a_build_error(golden):
    """The gate suggests no command, because no run can help until the build is fixed."""
    binaries = """binaries: {m: {path: m, build: ["false"]}}
command: ["${binary.m}"]
ready: {http: {url: "http://${member.host}:${member.port.client}/"}}
"""
    Path("real.yaml").write_text((MESH % FAST).replace("simulated\n", "process\n").partition("simulated:")[0] + binaries)
    commit_and_push()
    command("native", "build", "--env", "real.yaml", "--out", "results/built", "--allow-commands")
    ran = command("run", "--env", "real.yaml", "--built", "results/built", "--out", "results/run", "--subject", "commit=HEAD")
    assert ran.code == 2, ran
    (failure,) = json.loads(command("history", "import", "results/run", "--format", "json").out)
    (item,) = gate_decision()["items"]
    assert (failure["how"], item["code"], item["commands"]) == ("new", "not-run", [])
    assert item["remedy"] == golden


def test_variables_of_another_build_become_placeholders():
    """The suggested command leaves another build's variables blank, because one of them may name that build's binary."""
    Path("mesh.yaml").write_text(MESH % FAST + "vars: {binary: meshd}\n")
    commit_and_push()
    imported_run("--var", "binary=builds/1/meshd", "--subject", "trigger=nightly")
    commit_fix()
    assert "--var 'binary=…'" in gate_decision()["items"][0]["commands"][0]
    assert command("run", "--var", "binary=…").code == 4


def test_failure_of_a_tag_is_not_resolved_by_earlier_passes():
    """The message names the tag.

    Tags share causes with branches without a nightly run, but main's earlier passes do not count.
    """
    for _ in range(2):
        notify_send(imported_run())
    Path("mesh.yaml").write_text(MESH % SLOW)
    commit_and_push()
    (failure,) = (one for one in notify_send(imported_run(branch="refs/tags/v1.0.1")) if one.occasion == "first-failure")
    assert {fact.label: fact.value for fact in failure.message.facts}["tag"] == "v1.0.1"
    Path("mesh.yaml").write_text(MESH % FAST)
    commit_and_push()
    assert "recovered" not in [one.occasion for one in notify_send(imported_run())]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("branch", "pattern", "routed"), [("release/1", "release/*", 1), ("main", "main", 1), ("main", "r*", 0)]
)
def test_branch_route_gets_the_gate_messages_of_its_builds(branch, pattern, routed):
    """A route for a branch matches a gate decision, although ``gate check`` was given only the commit."""
    Path("chaos-notify.yaml").write_text(
        (ROUTES % "alpha").replace("to: [chat]", f'to: [chat], subject: {{branch: "{pattern}"}}')
    )
    git("checkout", "-qB", branch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    commit_and_push()
    imported_run(branch=branch)
    Path("results/decision.json").write_text(json.dumps(gate_decision()))
    assert [one.occasion for one in notify_send("--decision", "results/decision.json")].count("gate-blocked") == routed


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("jobs", "missing"),
    [(["1/2"], "2/2"), (["1/3", "3/3"], "2/3"), (["1/2", "2/2"], ""), (["1/2", "2/2", "2/2 --env other.yaml"], "1/2")],
)
def test_summary_is_not_green_while_a_shard_is_missing(jobs, missing):
    """The nightly summary names a missing shard and is not green. Shards are counted per environment."""
    write_scenarios("a", "b", "c")
    Path("other.yaml").write_text(MESH % FAST)
    commit_and_push()
    for job in jobs:
        actions = notify_send(imported_run("--subject", "trigger=nightly", "--shard", *job.split()))
    (message,) = [one.message for one in actions if one.occasion == "summary"]
    assert (message.tone == "good", f"shard {missing}" in message.title) == (not missing, bool(missing))
    assert command("history", "verify").code == 0


def test_the_thread_of_an_untested_feature_branch_ends():
    """The first decision has no result that names the branch."""
    imported_run()
    git("checkout", "-q", "-b", "hotfix")
    build = commit_fix()
    (blocked,) = check_and_notify(build)
    imported_run(branch="hotfix")
    assert [(one.occasion, one.thread) for one in check_and_notify(build)] == [("gate-opened", blocked.thread)]


def test_summary_counts_a_scenario_once_that_another_shard_renamed():
    """The last job of the night does not run the renamed scenario."""
    write_scenarios("a", "b")
    imported_run("--subject", "trigger=nightly")
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("id: b\n", "id: c\n    was: b\n"))
    titles = [
        one.message.title
        for selection in ("c", "a")
        for one in notify_send(imported_run(selection, "--subject", "trigger=nightly"))
    ]
    assert [" 2 scenarios" in title for title in titles] == [True, True]


@pytest.mark.sample(2)
@pytest.mark.parametrize("revoked", [False, True])
def test_only_an_override_in_force_is_announced_as_expiring(revoked):
    """A revoked override gets no expiry reminder, because it has already ended."""
    accept = ("--within", "9s", "--subject", "commit=HEAD", "--id", "o", "--expires-in", "1d", *APPROVAL_OPTIONS)
    command("gate", "override", "a", "converge-one-leader", *accept)
    if revoked:
        command("gate", "revoke", "o", "--reason", "r", "--by", "cy")
    assert ("override-expiring" in {one.occasion for one in notify_send(imported_run())}) != revoked


@pytest.mark.sample(2)
@pytest.mark.parametrize(("label", "reported"), [("refs/tags/v1", True), ("feature", False)])
def test_a_failure_that_main_has_too_is_reported_for_a_tag(label, reported):
    """A failure that main already has is reported again for a tag, but not for a pull request, which only inherits it."""
    Path("mesh.yaml").write_text(MESH % SLOW)
    notify_send(imported_run())
    commit_and_push()
    assert ("first-failure" in {one.occasion for one in notify_send(imported_run(branch=label))}) == reported


def test_a_route_that_got_a_failure_gets_its_recovery():
    """A branch's route gets the recovery, although main's nightly run triggers it once that branch no longer fails."""
    routes = (ROUTES % "alpha").replace("to: [chat]", 'to: [chat], subject: {branch: "stable/*"}')
    Path("chaos-notify.yaml").write_text(routes + "nightly: {trigger: nightly}\nrules: {close_after: 1}\n")
    Path("mesh.yaml").write_text(MESH % SLOW)
    assert [one.occasion for one in notify_send(imported_run(branch="stable/1"))] == ["first-failure"]
    Path("mesh.yaml").write_text(MESH % FAST)
    assert not notify_send(imported_run(branch="stable/1"))
    assert [one.occasion for one in notify_send(imported_run("--subject", "trigger=nightly"))] == ["recovered"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(("pattern", "routed"), [("main", True), ("release/*", False)])
def test_default_branch_route_gets_a_missing_nightly_run(pattern, routed):
    """If the policy's schedule names no branch, a missing nightly run is routed as an event of the default branch."""
    routes = (ROUTES % "alpha").replace("to: [chat]", f'to: [chat], subject: {{branch: "{pattern}"}}')
    Path("chaos-notify.yaml").write_text(routes)
    Path("chaos-gate.yaml").write_text(Path("chaos-gate.yaml").read_text() + NIGHTLY)
    imported_run()
    command("notify", "watch", "--wait", "0s")
    assert [one.occasion for one in outbox_actions()] == ["nightly-missing"] * routed


def gate_messages(*pairs):
    command(
        "gate", "check", *REFS, *(word for one in ("commit=HEAD", *pairs) for word in ("--subject", one)), "--log", "results/g"
    )
    return [(one.occasion, one.thread) for one in notify_send("--decision", "results/g")]


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("first", "second"),
    [(["branch=main"], []), ([], ["branch=main"]), ([], ["version=1.0"]), (["branch=main"], ["version=1.0"])],
)
def test_gate_opened_is_sent_however_the_subject_is_written(first, second):
    """The "blocked" and "opened" messages share one thread, even if the two checks use different ``--subject`` pairs."""
    Path("slow.yaml").write_text(MESH % SLOW)
    commit_and_push()
    imported_run("--env", "slow.yaml")
    ((_, thread),) = gate_messages(*first)
    commit_fix()
    imported_run()
    assert gate_messages(*second) == [("gate-opened", thread)]


def test_a_tag_that_is_on_no_branch_does_not_open_the_gate_of_main():
    """An open gate for a tag that is on no branch sends no "gate opened" message for main, but the fix on main does."""
    Path("slow.yaml").write_text(MESH % SLOW)
    good = commit_and_push()
    commit_fix()
    imported_run("--env", "slow.yaml")
    ((_, thread),) = gate_messages()
    git("checkout", "-q", "--detach", good)
    git("commit", "-q", "--allow-empty", "-m", "hotfix")
    imported_run(branch="refs/tags/v1")
    assert (gate_decision()["open"], gate_messages()) == (True, [])
    git("checkout", "-q", "main")
    commit_fix()
    imported_run()
    assert gate_messages() == [("gate-opened", thread)]


@pytest.mark.sample(1)
@pytest.mark.parametrize("fails_renamed", [True, False])
def test_cause_recovers_after_its_objective_was_renamed(fails_renamed):
    """A cause recovers under its objective's new id, and the next failure is a first failure again."""
    Path("chaos-notify.yaml").write_text(ROUTES % "alpha" + "rules: {close_after: 1}\n")
    Path("slow.yaml").write_text(MESH % SLOW)
    scenarios = Path("chaos-scenarios.yaml")

    def occasions(*words):
        commit_and_push()
        return [one.occasion for one in notify_send(imported_run(*words)) if one.causes]

    assert occasions("--env", "slow.yaml") == ["first-failure"]
    scenarios.write_text(scenarios.read_text().replace("{converge:", "{id: elect, converge:"))
    if fails_renamed:
        assert occasions("--env", "slow.yaml") == ["changed"]
    assert (occasions(), occasions("--env", "slow.yaml")) == (["recovered"], ["first-failure"])


def commit_regression_after_untested_commits():
    """Return three good commits that were never tested. The tip fails, and the working tree has the good settings."""
    good = [commit_and_push() for _ in range(3)]
    Path("mesh.yaml").write_text(MESH % SLOW)
    commit_and_push()
    failed = imported_run()
    Path("mesh.yaml").write_text(MESH % FAST)
    return good, failed


@pytest.mark.sample(1)
@pytest.mark.parametrize(("sent_late", "digits"), [(False, 40), (True, 9)])
def test_passes_of_ancestors_neither_resolve_nor_hide_a_failure(sent_late, digits):
    """A bisection tests older commits after the failing one. Only a descendant can have the fix."""
    good, failed = commit_regression_after_untested_commits()
    sent = [] if sent_late else notify_send(failed)
    for commit in good:
        sent += notify_send(imported_run(commit=commit[:digits]))
    assert {one.occasion for one in (*sent, *notify_send(failed))} & {"first-failure", "recovered"} == {"first-failure"}
    commit_and_push()
    assert "recovered" in [one.occasion for _ in range(3) for one in notify_send(imported_run())]


def test_a_parent_from_the_same_second_does_not_end_the_tips_thread(monkeypatch):
    """A rebase gives all its commits one date."""
    monkeypatch.setenv("GIT_COMMITTER_DATE", git("show", "-s", "--format=%cI"))
    good, _ = commit_regression_after_untested_commits()
    assert [one.occasion for one in check_and_notify("HEAD")] == ["gate-blocked"]
    imported_run(commit=good[-1])
    assert check_and_notify(good[-1]) == []
    imported_run(commit=commit_and_push())
    assert [one.occasion for one in check_and_notify("HEAD")] == ["gate-opened"]


def test_a_thread_keeps_its_key_in_another_area_of_the_history():
    """On a runner that another project used first, the project's records are in an area of their own."""
    first = next(one for one in notify_send(commit_regression_after_untested_commits()[1]) if one.occasion == "first-failure")
    later = (structs.replace(first, key="reply"), structs.replace(first, key="other", thread="new"))
    with open_history() as opened, opened.database.writing() as connection:
        assert [one.area for one in decide_and_enqueue(connection, lambda *_: later, area="alpha").new] == ["", "alpha"]
