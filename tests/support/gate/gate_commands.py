"""Commands that record runs, check the gate and follow its advice, in a repository from ``git_repository``."""

import json
import shlex
from pathlib import Path
from typing import Final

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.cli.results.dashboard import metrics_command
from meshkit_chaos.dashboard.answers import answer_default_branch
from meshkit_chaos.dashboard.live_sources import build_sources
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.output.wording import format_headline
from meshkit_chaos.history.files.bundles import collect_evidence
from meshkit_chaos.history.opening import open_history
from tests.support.gate.git_repository import commit_and_push
from tests.support.history.history_builder import make_variant, write_results_dir
from tests.support.run.in_process_cli import CommandOutcome, command, write_scenario_files
from tests.support.run.virtual_runs import scenario_file_text, scenario_text

REFS = ("--policy-ref", "origin/main", "--overrides-ref", "origin/main")
APPROVAL_OPTIONS = ("--reason", "r", "--ticket", "t", "--author", "ann", "--approver", "bo")
TOO_STRICT: Final = scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 500ms}]"))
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
_standard_runs = {}


def imported_run(*words, commit="HEAD", branch="main"):
    """Run the scenarios, import the results and return the results directory."""
    return run_and_import("run", *words, "--subject", f"commit={commit}", "--subject", f"branch={branch}")


def run_and_import(*words):
    out = f"results/{len(list(Path('results').glob('*')))}"
    ran = command(*words, "--out", out)
    assert ran.code in {0, 1, 2}, ran
    assert command("history", "import", out).code == 0
    return out


def imported_ci_run(*words, **labels):
    """Run as a CI job whose edits of the environment file stand for a slower or luckier run, as under ``stamps``."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FilesOfCommit, "read_settings", lambda files: files.committed_settings)
        patch.setenv("CI", "true")
        return imported_run(*words, **labels)


def gate_decision(commit="HEAD", refs=REFS):
    """Run ``gate check`` for a commit and return its JSON output."""
    ended = command("gate", "check", *refs, "--subject", f"commit={commit}", "--format", "json")
    assert ended.out, ended.err
    return json.loads(ended.out)


def blocking_codes(commit="HEAD"):
    """Return the code of each scenario that blocks the gate, by scenario id."""
    return {one["scenario"]: one["code"] for one in gate_decision(commit)["items"] if one["code"] not in {"passed", "waived"}}


def suggested_commands(build="HEAD"):
    return [line for item in gate_decision(build)["items"] for line in item["commands"]]


def follow_advice(build="HEAD"):
    """Make the runs that the gate suggests, whatever is checked out, and return the commands."""
    lines = [line for line in suggested_commands(build) if line.startswith("meshkit-chaos run ")]
    for line in lines:
        run_and_import(*shlex.split(line)[1:])
    return lines


def merge_suggested_override(build):
    """Write and merge the override that the gate suggests, and return whether it needed a second approver."""
    line = next(one for one in suggested_commands(build) if " gate override " in one)
    second = ("--second-approver", "cy") if "--second-approver" in line else ()
    assert command(*shlex.split(line.partition(" --reason")[0])[1:], *APPROVAL_OPTIONS, *second).code == 0
    commit_and_push()
    return bool(second)


def import_standard_run(name, text=None, commit="c1"):
    """Import a run of a scenario file that git ignores, under a label that git does not know. It is simulated only once."""
    file, out = write_scenario_files(Path("docs"), text), Path("results", name)
    if (text, commit) in _standard_runs:
        write_results_dir(make_variant(_standard_runs[text, commit], at=SystemClock().wall_ns()), out)
    else:
        command("run", "--file", file, "--out", out, "--subject", f"commit={commit}", "--subject", "branch=main")
        _standard_runs[text, commit] = collect_evidence(out)
    assert command("history", "import", out).code == 0


def create_override(*more: object, within: str = "9s") -> CommandOutcome:
    return command(
        "gate", "override", "leader-killed", "converge-one-leader", "--within", within, *SUBJECT_OPTIONS,
        "--reason", "slow: fixed in 2",
        "--ticket", "M-1", "--author", "ann", "--approver", "bo", *more,
    )  # fmt: skip


def run_gate_check(*more: object, subject: str = "c1") -> CommandOutcome:
    return command("gate", "check", "--subject", f"commit={subject}", *more)


def check_with_dashboard(*more: object, subject: str = "c1") -> CommandOutcome:
    """Run ``gate check`` for a build, and assert that the dashboard agrees."""
    dashboard = dashboard_decision(*more)
    ended = run_gate_check(*more, subject=subject)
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
