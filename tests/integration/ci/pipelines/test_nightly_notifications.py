"""Runs nightly workflows with notifications under `act`: one ticket and one message per failure cause, then updates and
closure.

The environment is simulated, and the planted regression is a limit that it misses. GitHub issues and Slack are fakes that
validate every request.
"""

import json
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from html import escape
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.dashboard.urls import run_page
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.act_runner import ActRepository, WorkflowResult, install_option
from tests.support.ci.pipelines.shipped_pipelines import parse_pipeline_yaml
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.threaded_server import serve_in_thread

pytestmark = pytest.mark.timeout(1500)

SCENARIOS = "src/meshkit_chaos/demo/chaos-scenarios.yaml"
INIT_OPTIONS = (
    "--file=src/meshkit_chaos/demo/chaos-scenarios.yaml",
    "--tests=src/meshkit_chaos/demo/chaos-scenarios.test.yaml",
    "--env=src/meshkit_chaos/starter/simulated-mesh.yaml",
    "--tag=smoke",
    "--shards=1",
    "--routes=chaos-notify.yaml",
    "--pages",
    "--force",
)
ROUTES = """\
version: 1
project: MeshKit
channels:
  - id: tickets
    github: {token: {env: GITHUB_TOKEN}, lag: 1s}
  - id: chat
    slack: {channel: C0123456789, token: {env: SLACK_TOKEN}, api: "SLACK/api"}
routes:
  - {id: what-fails, to: [tickets]}
  - {id: what-changed, to: [chat], occasions: [OCCASIONS]}
rules: {digest_every: 1s, close_after: 1}
nightly: {trigger: nightly}
"""
OCCASIONS = "first-failure, still-failing, changed, recovered, nightly-missing"
GITHUB_TOKEN = "stand-in"
NOTIFY_JOB: dict[str, Any] = {
    "needs": "release-gate",
    "if": "always()",
    "uses": "./.github/workflows/chaos-tell.yml",
    "permissions": {"contents": "write", "issues": "write"},
    "secrets": {"SLACK_TOKEN": "${{ secrets.SLACK_TOKEN }}"},
}
RELEASE_JOB: dict[str, Any] = {"needs": "release-gate", "runs-on": "ubuntu-24.04", "steps": [{"run": "echo released"}]}


@dataclass
class NotifyingRepository:
    """A repository whose nightly runs send notifications, and the fakes that receive them."""

    forge: ActRepository
    github: FakeGitHub
    slack: FakeSlack

    def limit(self, text: str) -> None:
        """Commit a new limit for the first objective. The simulated system needs about a second."""
        path = self.forge.repository / SCENARIOS
        path.write_text(self.limits.replace("within: 5s}", f"within: {text}}}", 1))
        self.forge.commit(f"a limit of {text}")

    def night(self) -> WorkflowResult:
        ended = self.act("chaos-nightly")
        assert re.search(r"messages? delivered$", ended.said, re.MULTILINE), ended.said
        return ended

    def lose_the_pages(self) -> None:
        """Make the dashboard export fail from now on, by committing a file in place of its directory."""
        (self.forge.repository / "chaos-dashboard").write_text("taken")
        self.forge.commit("pages into a folder that holds something else")

    def jobs(self, workflow: str) -> dict[str, Any]:
        path = self.forge.repository / f".github/workflows/{workflow}.yml"
        found: dict[str, Any] = parse_pipeline_yaml(path.read_text())["jobs"]
        return found

    def release_with(self, tell: dict[str, Any]) -> None:
        """Write a release workflow with the gate's jobs inlined, because `act` aborts the run when a called workflow fails."""
        jobs = {**self.jobs("chaos-release-gate"), "chaos-tell": tell, "release": RELEASE_JOB}
        path = self.forge.repository / ".github/workflows/release.yml"
        path.write_text(json.dumps({"on": "workflow_dispatch", "permissions": {}, "jobs": jobs}))

    def act(self, workflow: str, event: str = "schedule") -> WorkflowResult:
        ended = self.forge.act(event, workflow, f"--secret=SLACK_TOKEN={self.slack.token}")
        assert (self.github.wrong, self.slack.wrong) == ([], [])
        assert self.slack.token not in ended.said
        return ended

    def __post_init__(self) -> None:
        self.limits = (self.forge.repository / SCENARIOS).read_text()


@pytest.fixture
def nights(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[NotifyingRepository]:
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "own-state"))
    for who in ("AUTHOR", "COMMITTER"):
        monkeypatch.setenv(f"GIT_{who}_NAME", "chaos")
        monkeypatch.setenv(f"GIT_{who}_EMAIL", "chaos@example.org")
    if not (Path(sys.executable).parent / "act").is_file():
        pytest.skip("needs act: .ci/install")
    forge = ActRepository(tmp_path)
    monkeypatch.chdir(forge.repository)
    github = FakeGitHub(token=GITHUB_TOKEN, repository="acme/mesh")
    slack = FakeSlack()
    with serve_in_thread(github) as issues, serve_in_thread(slack) as chat:
        routes = ROUTES.replace("SLACK/", f"{chat}/").replace("OCCASIONS", OCCASIONS)
        (forge.repository / "chaos-notify.yaml").write_text(routes)
        assert run(["pipelines", "init", "github", *INIT_OPTIONS, install_option()]) == 0
        forge.environment |= {"GITHUB_API_URL": issues, "GITHUB_REPOSITORY": "acme/mesh"}
        yield NotifyingRepository(forge, github, slack)


def assert_dashboard_published(forge: ActRepository, verdict: str) -> None:
    """Assert that the artifact and GitHub Pages show the run with its findings, and that the gate's decision is included."""
    kept, deployed = forge.artifacts / "chaos-dashboard-1", forge.artifacts / "deployed"
    (result,) = [read_results(folder) for folder in forge.artifacts.glob("chaos-results-*/*")]
    assert verdict in {one.verdict for one in result.verdict.runs}
    for site in (kept, deployed):
        assert "leader-killed" in (site / "index.html").read_text()
        for one in result.verdict.runs:
            assert escape(one.findings[0].sentence) in (site / run_page(one.run)).read_text()
    assert "blocked" in (kept / "gate.html").read_text()
    assert not (deployed / ".meshkit-chaos-dashboard").exists(), "the real action leaves hidden files out"


def test_ticket_is_opened_updated_and_closed_across_nights(nights: NotifyingRepository) -> None:
    """Each job starts with only the history branch, which records the notifications that were already sent."""
    nights.limit("500ms")
    assert nights.night().code != 0
    (ticket,) = nights.github.issues.values()
    assert ticket.state == "open"
    assert "leader-killed" in ticket.title
    assert ticket.comments == []
    (message,) = nights.slack.messages
    assert_dashboard_published(nights.forge, "fail")

    assert nights.night().code != 0
    assert list(nights.github.issues.values()) == [ticket]
    assert len(ticket.comments) == 1
    assert [one["thread_ts"] for one in nights.slack.messages[1:]] == [message["ts"]]

    nights.limit("5s")
    nights.lose_the_pages()
    ended = nights.night()
    assert {job for job, end in ended.jobs.items() if end != "success"} == {"dashboard"}, "nothing but the pages is red"
    assert "pages" not in ended.jobs
    assert nights.jobs("chaos-nightly")["dashboard"]["continue-on-error"] is True, "which `act` does not know of a job"
    assert list(nights.github.issues.values()) == [ticket]
    assert ticket.state == "closed"
    assert ticket.reason == "completed"
    assert [one["thread_ts"] for one in nights.slack.messages[1:]] == [message["ts"], message["ts"]]


def test_missing_night_is_notified_once_after_failed_delivery(nights: NotifyingRepository) -> None:
    """The watch workflow fails while Slack is down. Its next run delivers the message and duplicates nothing."""
    policy = nights.forge.repository / "chaos-gate.yaml"
    policy.write_text(policy.read_text() + 'nightly: {cron: "17 2 * * *", subject: {trigger: nightly}}\n')
    nights.forge.commit("when a night is expected")
    nights.slack.refuse += ["internal_error"] * 50
    ended = nights.act("chaos-watch")
    assert ended.jobs == {"watch": "failure"}, ended.said
    assert nights.slack.messages == []
    (ticket,) = nights.github.issues.values()

    nights.slack.refuse.clear()
    ended = nights.act("chaos-watch")
    assert ended.jobs == {"watch": "success"}, ended.said
    assert list(nights.github.issues.values()) == [ticket]
    assert ticket.comments == []
    assert len(nights.slack.messages) == 1


def test_blocked_release_is_notified_by_called_workflow(nights: NotifyingRepository) -> None:
    """The notify workflow gets the gate's decision as an artifact of the same run, and the release depends only on the gate."""
    routes = nights.forge.repository / "chaos-notify.yaml"
    routes.write_text(routes.read_text().replace(OCCASIONS, "gate-blocked, gate-opened"))
    nights.release_with(NOTIFY_JOB)
    nights.forge.commit("what no night has seen")
    blocked = nights.act("release", "workflow_dispatch")
    assert blocked.code != 0
    assert "released" not in blocked.said
    assert nights.slack.messages, blocked.said
    (message,) = nights.slack.messages
    assert "blocked" in str(message)
    assert nights.github.issues == {}
