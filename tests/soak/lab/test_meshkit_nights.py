"""End-to-end nightly runs of the MeshKit pack under ``act``: native build, run, history, notification and gate.

.NET is not available here, so a fake ``dotnet`` compiles a small C host that starts the stand-in. GitHub issues and the chat
are fakes that validate every request.
"""

import os
import shlex
import shutil
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.verdict.model import Verdict
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.act_runner import ActRepository, WorkflowResult
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.paths import ROOT

pytestmark = pytest.mark.timeout(900)

SOURCE = "src/MeshKit.Host/host.c"
HOST = r"""
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
static pid_t node;
static void pass_on(int number) { kill(node, number); }
int main(void) {
  setenv("MESH_RENEW_AT", "5", 1); // so much of a lease is left to whoever keeps it
  setenv("MESH_FAULTS", "", 1);
  if ((node = fork()) == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    return execlp("python3", "python3", STAND_IN, (char *)0);
  }
  signal(SIGTERM, pass_on);
  while (waitpid(node, 0, 0) < 0) {}
  return 0;
}
"""
DOTNET = """#!/bin/sh
# dotnet publish PROJECT … -o FOLDER
project=$2
while [ "$1" != -o ]; do shift; done
mkdir -p "$2" && exec gcc -O2 -DSTAND_IN="\\"$PWD/chaos/meshkit_stand_in.py\\"" -o "$2/MeshKit.Host" "$project/host.c"
"""
EXTRA_INIT_OPTIONS = (f"--install=python -m pip install --no-build-isolation --no-deps --editable {ROOT}", "--tag=first")


def write_host(repository: Path) -> None:
    """Fill a repository with the host's source and the MeshKit pack."""
    (repository / SOURCE).parent.mkdir(parents=True)
    (repository / SOURCE).write_text(HOST, encoding="utf-8")
    assert run(["init", str(repository / "chaos"), "--mesh", "meshkit"]) == 0


def read_documented_init_command(page: Path) -> list[str]:
    """Return the ``pipelines init`` arguments from the pack's README, up to the options that each team sets itself."""
    command = page.read_text("utf-8").partition("meshkit-chaos pipelines init")[2].partition("--install")[0]
    return ["pipelines", "init", *shlex.split(command.replace("\\\n", " "))]


@dataclass
class Team:
    """A team's repository, its GitHub and its chat."""

    forge: ActRepository
    github: FakeGitHub
    slack: FakeSlack

    def edit(self, name: str, old: str, new: str) -> None:
        path = self.forge.repository / name
        text = path.read_text("utf-8")
        assert old in text
        path.write_text(text.replace(old, new, 1), encoding="utf-8")

    def bring_a_store(self) -> None:
        """Replace the shared store with the stand-in's. This is the one change that every team has to make."""
        ours, theirs = (
            (self.forge.repository / "chaos" / name).read_text("utf-8") for name in ("meshkit.yaml", "stand-in.yaml")
        )
        old = ours[ours.index("dependencies:") : ours.index("members:")]
        new = theirs[theirs.index("dependencies:") :]
        self.edit("chaos/meshkit.yaml", old, new.replace("${var.python}", "python3"))

    def begin_with_one_promise(self) -> None:
        """Run one scenario per night and require it for a release.

        Allow one bad night in ten; one good night closes tickets.
        """
        self.edit("chaos/chaos-scenarios.yaml", "  - id: leader-stopped\n", "  - id: leader-stopped\n    tags: [first]\n")
        for name in ("chaos/chaos-scenarios.yaml", "chaos/chaos-scenarios-network.yaml"):
            self.edit(name, "environment: stand-in", "environment: meshkit")
        policy = self.forge.repository / "chaos/chaos-gate.yaml"
        head = policy.read_text("utf-8").partition("requirements:\n")[0]
        requirement = "{id: first, scenarios: [leader-stopped], failures: {at_most: 1, nights: 10}}"
        policy.write_text(f"{head}requirements: [{requirement}]\n", encoding="utf-8")
        routes = self.forge.repository / "chaos/chaos-notify.yaml"
        routes.write_text(f"{routes.read_text('utf-8')}rules: {{close_after: 1}}\n", encoding="utf-8")

    def act(self, event: str, workflow: str, *words: str) -> WorkflowResult:
        ended = self.forge.act(event, workflow, f"--secret=SLACK_TOKEN={self.slack.token}", *words)
        assert (self.github.wrong, self.slack.wrong) == ([], [])
        return ended

    def night(self) -> tuple[WorkflowResult, Verdict]:
        """Run the nightly workflow up to the notification job, and return its result and the run's verdict.

        Also assert that the nodes ran exactly the binary that was built.
        """
        ended = self.act("schedule", "chaos-nightly", "--job=report")
        (result,) = [read_results(folder) for folder in self.forge.artifacts.glob("chaos-results-*/*")]
        (found,) = result.verdict.runs
        assert found.environment == "clean", ended.said
        (node,) = {digest for name, digest in found.binaries.items() if name.startswith("node-")}
        assert node in (self.forge.artifacts / "chaos-binaries-1/meshkit/SHA256SUMS").read_text()
        return ended, found


@pytest.fixture
def team(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Team]:
    if shutil.which("gcc") is None or not (Path(sys.executable).parent / "act").is_file():
        pytest.skip("needs gcc and act: .ci/run installs them")
    (tmp_path / "tools").mkdir()
    (tmp_path / "tools/dotnet").write_text(DOTNET, encoding="utf-8")
    (tmp_path / "tools/dotnet").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path / 'tools'}{os.pathsep}{os.environ['PATH']}")
    github, slack = FakeGitHub(token="stand-in", repository="acme/mesh"), FakeSlack()
    with serve_in_thread(github) as issues, serve_in_thread(slack) as chat:
        addresses = {"GITHUB_API_URL": issues, "GITHUB_REPOSITORY": "acme/mesh"}
        made = Team(ActRepository(tmp_path, environment=addresses, fill=write_host), github, slack)
        made.edit("chaos/chaos-notify.yaml", "{env: SLACK_TOKEN}", f'{{env: SLACK_TOKEN}}, api: "{chat}/api"')
        made.bring_a_store()
        made.begin_with_one_promise()
        monkeypatch.chdir(made.forge.repository)
        assert run([*read_documented_init_command(made.forge.repository / "chaos/README.md"), *EXTRA_INIT_OPTIONS]) == 0
        yield made
    assert not list(made.forge.temporary.glob("meshkit-chaos-*")), "something was left behind"


def test_failure_blocks_releases_until_it_is_fixed(team: Team) -> None:
    """Two failing nights create one ticket and block the release. The night after the fix closes it and passes the gate."""
    team.edit(SOURCE, '"MESH_FAULTS", ""', '"MESH_FAULTS", "drain-ignored"')
    team.forge.commit("a leader that ends keeps its lease")
    ended, found = team.night()
    assert (found.verdict, ended.jobs["report"]) == ("fail", "failure"), ended.said
    assert "over the limit of 2 s" in " ".join(ended.said.split())
    (ticket,) = team.github.issues.values()
    assert "leader-stopped" in ticket.title
    assert (ticket.state, ticket.comments) == ("open", [])
    release = team.act("workflow_dispatch", "chaos-release-gate")
    assert release.jobs["release-gate"] == "failure"
    assert "leader-stopped" in release.said.partition("BLOCKED")[2], release.said

    assert team.night()[1].verdict == "fail"
    assert list(team.github.issues.values()) == [ticket]
    assert (ticket.state, len(ticket.comments)) == ("open", 1)

    team.edit(SOURCE, "drain-ignored", "")
    team.forge.commit("it gives the lease back")
    ended, found = team.night()
    assert (found.verdict, set(ended.jobs.values())) == ("pass", {"success"}), ended.said
    assert list(team.github.issues.values()) == [ticket]
    assert ticket.state == "closed"
