"""Tests of the ``notify`` commands as users and pipelines call them, against a validating fake tracker."""

import json
import shutil
import signal
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from meshkit_chaos.notify.routes.matching import RoutedEvent, match_route
from meshkit_chaos.notify.routes.model import Route
from tests.support.history.history_builder import evidence_of, write_results_dir
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import FaultyHandler, serve_in_thread
from tests.support.run.in_process_cli import CommandOutcome, command, write_scenario_files
from tests.support.run.virtual_runs import scenario_file_text, scenario_text

TOKEN = "ghp_hunter2hunter2hunter2"
FAILING = scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 500ms}]"))
ROUTES = """
version: 1
project: mesh
channels:
  - id: tickets
    github: {{repository: acme/mesh, token: {{file: token}}, api: "{api}"}}
  - id: chat
    slack_webhook: {{url: {{env: CHAT_URL}}}}
routes:
  - {{id: gate, to: [chat], occasions: [gate-blocked]}}
  - {{id: what-goes-wrong, to: [tickets], occasions: [{occasions}]}}
"""


@dataclass
class Workspace:
    """A working directory with a routes file, and the fake tracker that the file refers to."""

    folder: Path
    fake: FakeGitHub
    door: FaultyHandler

    def notify(self, what: str, *arguments: object, routes: bool = True) -> CommandOutcome:
        more = ("--routes", self.folder / "routes.yaml") if routes else ()
        place = () if what in ("test", "lint") else ("--history", self.folder / "history")
        return command("notify", what, *arguments, *more, *place)

    def results(self, text: str | None = None) -> Path:
        return write_results_dir(evidence_of(text), self.folder / "out")


@pytest.fixture
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Workspace]:
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    fake = FakeGitHub(token=TOKEN)
    door = FaultyHandler(fake)
    with serve_in_thread(door) as api:
        occasions = "first-failure, still-failing, changed, recovered, nightly-missing"
        (tmp_path / "routes.yaml").write_text(ROUTES.format(api=api, occasions=occasions), encoding="utf-8")
        (tmp_path / "token").write_text(TOKEN, encoding="utf-8")
        yield Workspace(tmp_path, fake, door)


def test_a_failure_becomes_one_ticket(place: Workspace) -> None:
    """``notify send`` ingests results and opens one ticket, even if repeated.

    Its exit code reflects delivery, not the verdict.
    """
    out = place.results(FAILING)
    ended = place.notify("send", out, "--format", "json")
    assert ended.code == 0, ended
    (row,) = ended.data
    assert (row["state"], row["channel"], row["occasion"]) == ("delivered", "tickets", "first-failure")
    assert "opened" in ended.err
    assert place.notify("send", out).code == 0
    assert place.notify("send", "latest").code == 0
    assert len(place.fake.issues) == 1
    assert place.fake.wrong == []
    assert command("history", "list", "--history", place.folder / "history").code == 0


def test_unrouted_pass_sends_nothing(place: Workspace) -> None:
    """If no route matches, nothing is sent and the command succeeds."""
    ended = place.notify("send", place.results())
    assert (ended.code, len(place.fake.issues)) == (0, 0), ended


def test_undelivered_message_is_kept_and_shown_in_status(place: Workspace, golden) -> None:
    """During an outage, ``send`` exits with code 2 and ``status`` lists the message. The next flush delivers it once."""
    place.door.faults[:] = [HttpResponse(status=503)] * 20
    ended = place.notify("send", place.results(FAILING), "--wait", "0s")
    assert ended.code == 2
    assert ended.err == golden
    assert TOKEN not in ended.out + ended.err
    seen = place.notify("status", "--format", "json", routes=False)
    assert seen.code == 2
    assert [(one["state"], one["undelivered"]) for one in seen.data] == [("pending", True)]
    assert "pending" in place.notify("status", routes=False).out
    place.door.faults.clear()
    assert place.notify("flush", "--wait", "30s").code == 0
    assert place.notify("status", routes=False).code == 0
    assert len(place.fake.issues) == 1
    assert "delivered" in place.notify("status", "--all", routes=False).out


@pytest.mark.parametrize(("status", "retried"), [(429, True), (503, True), (401, False)])
def test_status_shows_the_next_retry(place: Workspace, status: int, retried: bool) -> None:
    """Only a message in backoff has a retry time."""
    place.door.faults[:] = [HttpResponse(status=status, headers={"Retry-After": "300"} if retried else {})] * 20
    assert place.notify("send", place.results(FAILING), "--wait", "0s").code == 2
    (row,) = place.notify("status", "--format", "json", routes=False).data
    assert (f"next retry: {format_utc_minute(row['not_before'])}" in place.notify("status", routes=False).out) is retried


def test_preview_shows_messages_without_side_effects(place: Workspace, golden) -> None:
    """A preview shows the channel, route and size without a secret, a history or a request, and matches what is sent later."""
    (place.folder / "token").unlink()
    out = place.results(FAILING)
    ended = place.notify("preview", out)
    assert ended.code == 0, ended
    assert "tickets: first-failure:" in ended.out
    assert "route what-goes-wrong" in ended.out
    assert "characters (" in ended.out or "bytes (" in ended.out
    assert place.fake.asked == []
    assert not (place.folder / "history").exists()
    (place.folder / "token").write_text(TOKEN, encoding="utf-8")
    shown = place.notify("preview", out, "--format", "json").data
    assert place.notify("send", out).code == 0
    assert len(place.fake.issues) == len(shown) == 1
    body = json.loads(shown[0]["rendered"]["body"])
    assert body["title"] == next(iter(place.fake.issues.values())).title
    again = place.notify("preview", out)
    assert (again.out, again.code) == ("", 0)
    assert again.err == golden


def test_preview_explains_unrouted_events(place: Workspace) -> None:
    """With ``--explain``, the preview shows why each route matches each event or not, including unrouted events."""
    out = place.results(FAILING)
    ended = place.notify("preview", out, "--explain")
    assert ended.code == 0, ended
    assert "summary: the nightly run (no route matches)" in ended.out
    assert "no match  gate: the route matches only gate-blocked" in ended.out
    assert "matches  what-goes-wrong: route what-goes-wrong" in ended.out
    report = place.notify("preview", out, "--explain", "--format", "json").data
    assert len(report["messages"]) == 1
    assert [one["occasion"] for one in report["explained"]] == ["first-failure", "summary"]


def test_notify_test_checks_a_channel(place: Workspace) -> None:
    """``notify test`` opens and closes a ticket. With a wrong token, it exits with code 2 and does not print the token."""
    ended = place.notify("test", "tickets")
    assert ended.code == 0, ended
    assert [issue.state for issue in place.fake.issues.values()] == ["closed"]
    (place.folder / "token").write_text("wrong-token-wrong", encoding="utf-8")
    ended = place.notify("test", "tickets", "--format", "json")
    assert ended.code == 2
    assert ended.data["outcome"] == "refused"
    assert "wrong-token" not in ended.out + ended.err
    assert place.notify("test", "nonsense").code == 4


def test_missing_secret_is_reported_and_messages_are_kept(place: Workspace) -> None:
    """If a secret is missing, the command names it and exits with code 2, and a later flush sends the pending messages."""
    (place.folder / "token").unlink()
    ended = place.notify("send", place.results(FAILING))
    assert ended.code == 2
    assert "token" in ended.err
    (place.folder / "token").write_text(TOKEN, encoding="utf-8")
    assert place.notify("flush").code == 0
    assert len(place.fake.issues) == 1


def test_rejected_message_can_be_resolved_manually(place: Workspace) -> None:
    """A dead message stays in ``notify status`` until someone retries or drops it."""
    (place.folder / "token").write_text("wrong-token-wrong", encoding="utf-8")
    assert place.notify("send", place.results(FAILING)).code == 2
    (row,) = place.notify("status", "--format", "json", routes=False).data
    assert row["state"] == "dead"
    assert place.notify("flush").code == 0, "it was dead before; status tells it, and no later night is red for it"
    assert place.notify("resolve", row["key"], routes=False).code == 4
    assert place.notify("resolve", row["key"], "--drop", "--reference", "x", routes=False).code == 4
    (place.folder / "token").write_text(TOKEN, encoding="utf-8")
    assert place.notify("resolve", row["key"], "--again", routes=False).code == 0
    assert place.notify("flush").code == 0
    assert len(place.fake.issues) == 1
    assert place.notify("resolve", row["key"], "--drop", routes=False).code == 4


def test_rerun_job_fails_while_its_message_is_dead(place: Workspace, golden) -> None:
    """Sending the same results again exits with code 2 and names their dead message, until a person resolves it."""
    out = place.results(FAILING)
    (place.folder / "token").write_text("wrong", encoding="utf-8")
    assert place.notify("send", out).code == 2
    (place.folder / "token").write_text(TOKEN, encoding="utf-8")
    for what in (out, "latest"):
        ended = place.notify("send", what, "--wait", "0s")
        assert ended.code == 2, ended
        assert ended.err == golden
    (row,) = place.notify("status", "--format", "json", routes=False).data
    assert place.notify("resolve", row["key"], "--again", routes=False).code == 0
    assert place.notify("send", out).code == 0
    assert len(place.fake.issues) == 1


def test_invalid_results_directory_does_not_block_the_others(place: Workspace) -> None:
    """An invalid directory causes exit code 2, but the other results are still ingested and reported."""
    (place.folder / "empty").mkdir()
    ended = place.notify("send", place.folder / "empty", place.results(FAILING))
    assert ended.code == 2
    assert "rejected" in ended.err
    assert len(place.fake.issues) == 1


def test_delivery_state_is_shared_through_push_and_pull(place: Workspace) -> None:
    """Jobs that pull, send and push on empty disks create one ticket, even if the first job could not send it."""
    share, out = place.folder / "share", place.results(FAILING)
    place.door.faults[:] = [HttpResponse(status=503)] * 20
    assert place.notify("send", out, "--wait", "0s").code == 2
    pushed = command("history", "push", share, "--history", place.folder / "history", "--format", "json")
    assert pushed.data["deliveries"] >= 1
    place.door.faults.clear()
    for job in ("second", "third"):
        history = ("--history", place.folder / job)
        assert command("history", "pull", share, *history).code == 0
        ended = command("notify", "send", out, "--routes", place.folder / "routes.yaml", "--wait", "30s", *history)
        assert ended.code == 0, ended
        assert command("history", "push", share, *history).code == 0
        assert command("history", "verify", *history).code == 0
    assert len(place.fake.issues) == 1
    assert sum(request.startswith("POST") for request in place.fake.asked) == 1


def test_sigterm_stops_sending_and_keeps_the_message(place: Workspace) -> None:
    """On SIGTERM, as from a cancelled CI job, the command exits at once with code 2 and leaves the message pending."""

    async def give_up(_: Request) -> HttpResponse:
        signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
        return HttpResponse(status=503, headers={"Retry-After": "300"})

    place.door.handler = give_up
    usual = signal.signal(signal.SIGTERM, lambda *_: pytest.fail("the command does not handle it"))
    try:
        ended = place.notify("send", place.results(FAILING), "--wait", "10m")
    finally:
        signal.signal(signal.SIGTERM, usual)
    assert (ended.code, "stopping" in ended.err) == (2, True)
    (row,) = place.notify("status", "--format", "json", routes=False).data
    assert (row["state"], row["error"] != "") == ("pending", True)
    assert list((place.folder / "history" / "artifacts" / "deliveries").rglob("*.json")), "and its record is kept"


def test_gate_decision_is_read_from_json_or_log(place: Workspace) -> None:
    """``--decision`` accepts the gate's JSON output or its log, and rejects any other file."""
    out = place.results(FAILING)
    policy = place.folder / "chaos-gate.yaml"
    policy.write_text('{version: 1, match: commit, requirements: [{id: all, scenarios: ["*"]}]}', encoding="utf-8")
    assert command("history", "import", out, "--history", place.folder / "history").code == 0
    log = place.folder / "log.jsonl"
    checked = command(
        "gate", "check", "--policy", policy, "--subject", "commit=c", "--history", place.folder / "history", "--log", log,
        "--format", "json",
    )  # fmt: skip
    assert checked.code == 2
    (place.folder / "decision.json").write_text(checked.out, encoding="utf-8")
    by_log = place.notify("preview", "--decision", log, "--format", "json").data
    by_json = place.notify("preview", "--decision", place.folder / "decision.json", "--format", "json").data
    assert [one["occasion"] for one in by_log] == [one["occasion"] for one in by_json] == ["gate-blocked"]
    assert place.notify("preview", "--decision", policy).code == 4


def test_another_projects_decision_is_not_used(place: Workspace, monkeypatch) -> None:
    """Each project takes its own decision from a shared gate log, and a project that has none there gets an error."""
    policy, log, history = place.folder / "chaos-gate.yaml", place.folder / "log.jsonl", place.folder / "history"
    policy.write_text('{version: 1, match: commit, requirements: [{id: all, scenarios: ["*"]}]}', encoding="utf-8")
    for project in ("alpha", "beta"):
        monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", project)
        assert command("history", "import", place.results(FAILING), "--history", history).code == 0
        words = ("--policy", policy, "--subject", f"commit={project}-build", "--history", history, "--log", log)
        assert command("gate", "check", *words).code == 2
    monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", "alpha")
    preview = place.notify("preview", "--decision", log).out
    assert ("alpha-build" in preview, "beta-build" in preview) == (True, False)
    monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", "gamma")
    assert place.notify("send", "--decision", log).code == 4
    assert command("history", "import", log, "--history", history).code == 2


def test_watch_reports_a_missing_nightly_run(place: Workspace) -> None:
    """``notify watch`` reports a missing run once, based on the policy's schedule, and is an error without a schedule."""
    policy = place.folder / "chaos-gate.yaml"
    base = 'version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: ["*"]}]\n'
    policy.write_text(base, encoding="utf-8")
    assert place.notify("watch").code == 4
    policy.write_text(base + "nightly: {cron: '0 2 * * *', grace: 1h, timezone: UTC}\n", encoding="utf-8")
    for _ in range(2):
        ended = place.notify("watch", "--policy", policy)
        assert ended.code == 0, ended
    assert [issue.state for issue in place.fake.issues.values()] == ["open"]


def test_lint_checks_the_routes_file_without_secrets(place: Workspace) -> None:
    """Lint needs no secrets. It exits with code 0 for a valid file, and with code 4 and a line number for an invalid one."""
    (place.folder / "token").unlink()
    assert place.notify("lint").code == 0
    (place.folder / "routes.yaml").write_text("version: 1\nproject: mesh\nchannel: []\n", encoding="utf-8")
    ended = place.notify("lint")
    assert ended.code == 4
    assert "routes.yaml:3" in ended.out
    assert place.notify("lint", "--format", "json").code == 4


def test_history_written_by_send_passes_verification(place: Workspace) -> None:
    """``notify send`` stores results as completely as ``history import`` does."""
    assert place.notify("send", place.results(FAILING)).code == 0
    assert command("history", "verify", "--history", place.folder / "history").code == 0
    assert write_scenario_files(place.folder / "docs").exists()


def test_projects_with_the_same_cause_get_separate_tickets(place, monkeypatch):
    """Projects that share a history and a tracker get separate tickets.

    The first project keeps its keys from earlier versions.
    """
    routes = (place.folder / "routes.yaml").read_text()
    for project in ("one", "two", "three"):
        monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", project)
        (place.folder / "routes.yaml").write_text(routes.replace("project: mesh", f"project: {project}"))
        assert place.notify("send", write_results_dir(evidence_of(FAILING), place.folder / project)).code == 0
    assert (len(place.fake.issues), place.fake.wrong) == (3, [])


@pytest.mark.parametrize(
    ("branch", "taken"),
    [("origin/main", True), ("refs/heads/main", True), ("refs/remotes/origin/main", True), ("fork/main", False)],
)
def test_route_matches_ci_spellings_of_a_branch(branch, taken):
    """A route for ``main`` matches the ref names that CI services use, and a route with such a name works too."""
    topic = RoutedEvent(occasion="summary", subject={"branch": branch})
    assert match_route(Route(id="r", to=("chat",), subject={"branch": "main"}), topic).taken == taken
    assert match_route(Route(id="r", to=("chat",), subject={"branch": branch}), topic).taken


def test_projects_that_share_only_a_remote_get_separate_tickets(place, monkeypatch):
    """Each job starts with an empty history, and the second job of a project still finds that project's ticket."""
    routes, history = (place.folder / "routes.yaml").read_text(), ("--history", place.folder / "history")
    for job, project in enumerate(("one", "two", "three", "two", "one")):
        monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", project)
        (place.folder / "routes.yaml").write_text(routes.replace("project: mesh", f"project: {project}"))
        assert command("history", "pull", "remote", *history).code == 0
        assert place.notify("send", write_results_dir(evidence_of(FAILING), place.folder / str(job))).code == 0
        assert command("history", "push", "remote", *history).code == 0
        shutil.rmtree(place.folder / "history")
    assert (len(place.fake.issues), place.fake.wrong) == (3, [])
