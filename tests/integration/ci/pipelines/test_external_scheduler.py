"""Runs the guide's script for an external scheduler, which reports a missing nightly run if the forge stops its schedules."""

import os
import re
import subprocess
from pathlib import Path

from tests.support.ci.pipelines.act_runner import git
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.paths import ROOT
from tests.support.preloaded.commands import search_path

POLICY = """\
version: 1
match: commit
requirements: [{id: all, scenarios: [leader-killed]}]
"""
ROUTES = """\
version: 1
project: MeshKit
channels: [{id: chat, slack: {channel: C0123456789, token: {env: SLACK_TOKEN}, api: "ADDRESS/api"}}]
routes: [{id: everything, to: [chat]}]
nightly: {trigger: nightly}
"""


def read_guide_script() -> str:
    """Return the `ci watch` script from the CI guide."""
    page = (ROOT / "docs/automate/ci.md").read_text(encoding="utf-8")
    (script,) = [text for text in re.findall(r"```shell\n(.*?)```", page, re.DOTALL) if "ci watch" in text]
    return str(script)


def test_missing_nightly_run_is_notified_once_across_machines(tmp_path: Path) -> None:
    """Sent notifications are stored in the history, so a second machine sends nothing."""
    origin = tmp_path / "origin"
    origin.mkdir()
    git(origin, "init", "--quiet", "--initial-branch=main")
    slack = FakeSlack()
    with serve_in_thread(slack) as address:
        (origin / "chaos-project.yaml").write_text("version: 1\nschedule: 17 2 * * *\n")
        (origin / "chaos-gate.yaml").write_text(POLICY)
        (origin / "chaos-notify.yaml").write_text(ROUTES.replace("ADDRESS", address))
        git(origin, "add", "--all")
        git(origin, "commit", "--quiet", "--message", "who is told")
        for name in ("first", "second"):
            machine = tmp_path / name
            machine.mkdir()
            git(machine, "clone", "--quiet", str(origin), "mesh")
            variables = {
                **os.environ,
                **{f"GIT_{who}_{what}": "chaos@example.org" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")},
                "PATH": search_path(),
                "SLACK_TOKEN": slack.token,
            }
            done = subprocess.run(
                ["bash", "-c", read_guide_script()], cwd=machine, env=variables, capture_output=True, text=True, check=False
            )
            assert done.returncode == 0, done.stdout + done.stderr
            assert len(slack.messages) == 1
    assert "is missing: No results arrived" in slack.messages[0]["text"]
    assert slack.wrong == []
