"""A git repository with a policy, simulated results and overrides, for tests of the gate commands.

Every ``gate check`` made through this module also asserts that the dashboard reaches the same decision.
"""

import os
import subprocess
from pathlib import Path
from typing import Final

import pytest

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.cli.results.dashboard import metrics_command
from meshkit_chaos.dashboard.answers import answer_default_branch
from meshkit_chaos.dashboard.live_sources import build_sources
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.output.wording import format_headline
from meshkit_chaos.history.opening import open_history
from tests.support.run.in_process_cli import CommandOutcome, command, write_scenario_files
from tests.support.run.virtual_runs import scenario_file_text, scenario_text

TOO_STRICT: Final = scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 500ms}]"))
POLICY: Final = (
    "version: 1\nmatch: commit\nsimulated: accepted\nrequirements:\n  - {id: leadership, scenarios: [leader-killed]}\n"
)
SUBJECT_OPTIONS: Final = ("--subject", "commit=c1")
DASHBOARD_OPTIONS: Final = {
    "--policy",
    "--policy-ref",
    "--overrides",
    "--overrides-ref",
    "--allowed-signers",
    "--history",
    "--artifacts",
    "--log",
}


def init_repository(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Create a repository with a committed policy in an empty directory, and change into it."""
    monkeypatch.chdir(folder)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(folder / "state"))
    for name in ("MESHKIT_CHAOS_HISTORY", "MESHKIT_CHAOS_ARTIFACTS", "MESHKIT_CHAOS_GATE_LOG", "GIT_DIR", "GIT_WORK_TREE"):
        monkeypatch.delenv(name, raising=False)
    git("init", "-q", "-b", "main")
    (folder / "chaos-gate.yaml").write_text(POLICY, encoding="utf-8")
    commit_all("a policy")
    (folder / ".gitignore").write_text("results/\nchaos-history/\ndocs/\nstate/\n", encoding="utf-8")
    return folder


def git(*arguments: str) -> str:
    person = {f"GIT_{who}_{what}": "x@example" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")}
    done = subprocess.run(
        ["git", "-c", "maintenance.auto=false", *arguments],  # saves a process for each commit
        capture_output=True,
        text=True,
        check=True,
        env={**os.environ, **person, "GIT_CONFIG_GLOBAL": "/dev/null"},
    )
    return done.stdout.strip()


def commit_all(message: str) -> str:
    git("add", "-A")
    git("commit", "-q", "-m", message)
    # Tests name their builds c1, c2 and so on. Avoid hashes that the gate would match to such a name by prefix.
    while (commit := git("rev-parse", "HEAD")).startswith("c"):
        git("commit", "-q", "--amend", "-m", message, "-m", commit)
    return commit


def run_and_import(name: str, text: str | None = None, commit: str = "c1") -> None:
    """Run one invocation on a simulated system and import it into the history."""
    file, out = write_scenario_files(Path("docs"), text), Path("results") / name
    command("run", "--file", file, "--out", out, "--subject", f"commit={commit}", "--subject", "branch=main")
    assert command("history", "import", out).code == 0


def create_override(*more: object, within: str = "9s") -> CommandOutcome:
    return command(
        "gate", "override", "leader-killed", "converge-one-leader", "--within", within, *SUBJECT_OPTIONS,
        "--reason", "slow: fixed in 2",
        "--ticket", "M-1", "--author", "ann", "--approver", "bo", *more,
    )  # fmt: skip


def run_gate_check(*more: object, subject: str = "c1") -> CommandOutcome:
    """Run ``gate check`` for a build, and assert that the dashboard agrees."""
    dashboard = dashboard_decision(*more)
    ended = command("gate", "check", "--subject", f"commit={subject}", *more)
    assert dashboard is not None or ended.code != 0, "what the pages cannot look at is not open"
    if dashboard is not None and dashboard.subject["commit"] == subject:
        assert ended.code == dashboard.exit_code, (ended, dashboard)
        if not ended.err.startswith("error"):
            assert format_headline(dashboard) in ended.out + ended.err
            assert "--format" in more or all(
                use.sentence in ended.out for use in dashboard.overrides if use.refusal != "other-subject"
            )
    return ended


def dashboard_decision(*more: object) -> Decision | None:
    """Return the dashboard's decision on the newest build with the same options, or None if it has none."""
    given = [str(one) for one in more]
    options = [word for pair in zip(given[::2], given[1::2], strict=True) if pair[0] in DASHBOARD_OPTIONS for word in pair]
    usual = [] if "--policy" in options else ["--policy", "chaos-gate.yaml"]
    shown = metrics_command.make_context("metrics", ["-", *usual, *options]).params
    del shown["file"]
    try:
        with open_history(shown.pop("history"), artifacts=shown.pop("artifacts")) as opened:
            answer = answer_default_branch(build_sources(opened, **shown, compare="", project="mesh"))
            return answer and answer.decision
    except ChaosError:
        return None
