"""Tests of objectives that cannot block a release: known failures, shadow mode and ``objectives``."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.support.gate.gate_commands import run_gate_check
from tests.support.gate.git_repository import LEADER_POLICY, commit_all, init_repository
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import ENVIRONMENT, INDICATORS, SCENARIO, scenario_file_text, scenario_text

KNOWN = "known_failures:\n  - {scenario: leader-killed, objective: converge-one-leader, reason: the lease lasts 8 s}\n"
NOTE = "ignored the known failure leader-killed, converge-one-leader: the lease lasts 8 s"
SLOW, HELD, BROKEN = "{converge: one-leader, within: 500ms}", "{always: one-at-most}", "{always: one-leader}"
MORE_INDICATORS = INDICATORS + '  one-at-most: {promql: sum(etcd_server_is_leader), good: "<= 1"}\n'
MORE_INDICATORS += '  no-election: {promql: max(etcd_server_leader_changes_seen_total), good: "<= 1"}\n'


@pytest.fixture(autouse=True)
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    return init_repository(tmp_path, monkeypatch)


def commit_files(policy: str, *objectives: str, environment: str = ENVIRONMENT, **keys: str) -> str:
    scenario = scenario_text(objectives=f"[{', '.join(objectives)}]", **keys)
    write_scenario_files(Path(), scenario_file_text(scenario, indicators=MORE_INDICATORS), environment=environment)
    Path("chaos-gate.yaml").write_text(policy, encoding="utf-8")
    return commit_all("a build")


def run_and_decide(commit: str, *options: str, out: str = "results/1") -> dict[str, Any]:
    assert command("run", "--out", out, "--subject", f"commit={commit}", "--subject", "branch=main", *options).code == 1
    assert command("history", "import", out).code == 0
    decision: dict[str, Any] = json.loads(run_gate_check("--policy-ref", "main", "--format", "json", subject=commit).out)
    return decision


@pytest.mark.parametrize("objectives", [(SLOW,), (SLOW, HELD)])
def test_a_known_failure_does_not_block_and_is_named(objectives: tuple[str, ...]) -> None:
    """The gate opens, also if the failure had an injection window, and every format names the failure with its reason."""
    commit = commit_files(LEADER_POLICY + KNOWN, *objectives)
    decision = run_and_decide(commit, "--spread", "2s")
    assert decision["open"]
    assert "0 passed, 1 with a known failure" in decision["sentence"]
    for form in ("text", "markdown", "junit", "json"):
        assert NOTE in run_gate_check("--format", form, subject=commit).out.replace("\\", "")


def test_another_objective_of_the_scenario_still_blocks() -> None:
    """The decision blames only the objective that is not known to fail."""
    decision = run_and_decide(commit_files(LEADER_POLICY + KNOWN, SLOW, BROKEN))
    assert decision["exit_code"] == 1
    assert decision["items"][0]["sentence"].startswith("always-one-leader:")
    assert NOTE in decision["notes"]


@pytest.mark.parametrize("objectives", [(SLOW,), (SLOW, HELD)])
def test_a_failed_check_after_the_rollback_still_blocks(objectives: tuple[str, ...]) -> None:
    """The known objective is the only one that carries that failure, and that part of its verdict counts."""
    head = SCENARIO.replace("verify: [one-leader]", "verify: [no-election]")
    decision = run_and_decide(commit_files(LEADER_POLICY + KNOWN, *objectives, head=head))
    assert decision["exit_code"] == 1
    assert "no-election" in decision["items"][0]["sentence"]


def test_a_dirty_environment_still_blocks() -> None:
    """The killed member never returns."""
    commit = commit_files(LEADER_POLICY + KNOWN, SLOW, HELD, environment=ENVIRONMENT.replace("rejoin: 200ms", "rejoin: 10m"))
    command("run", "--out", "results/1", "--subject", f"commit={commit}")
    assert command("history", "import", "results/1").code == 0
    assert run_gate_check(subject=commit).code in (1, 2)


def test_a_build_cannot_declare_its_own_known_failures() -> None:
    """With ``--policy-ref``, an entry counts only once it is on the protected branch."""
    commit = commit_files(LEADER_POLICY, SLOW)
    Path("chaos-gate.yaml").write_text(LEADER_POLICY + KNOWN, encoding="utf-8")
    assert run_and_decide(commit)["exit_code"] == 1
    commit_all("accept the failure")
    assert run_gate_check("--policy-ref", "main", subject=commit).code == 0


def test_a_known_failure_does_not_end_the_repeats() -> None:
    """The other objectives need as many passing runs as ``repeats`` plans."""
    commit = commit_files(LEADER_POLICY + KNOWN, SLOW, HELD, more="repeats: {up_to: 2, fail_at: 1}")
    assert run_and_decide(commit)["open"]
    assert len(list(Path("results").glob("*/runs/*/*/verdict.json"))) == 2


def test_a_result_that_an_earlier_version_indexed_is_evaluated_again() -> None:
    """That index lacks the run's other checks, which show that only the known objective failed."""
    commit = commit_files(LEADER_POLICY + KNOWN, SLOW)
    run_and_decide(commit)
    with closing(sqlite3.connect(next(Path("chaos-history").glob("*.sqlite")))) as index:
        index.executescript("DELETE FROM run_details")
    assert run_gate_check(subject=commit).code == 0
    assert command("history", "verify").code == 0


@pytest.mark.parametrize(("edit", "expected"), [("", 0), ("rejoin: 100ms", 2)])
def test_an_undecided_result_must_have_tested_the_build(edit: str, expected: int) -> None:
    """Its required objectives count as passed, so a run with uncommitted settings is rejected like a pass."""
    policy = LEADER_POLICY.replace("]}", "], objectives: [always-one-at-most]}")
    commit = commit_files(policy, "{converge: one-leader, within: 1500ms}", HELD)
    Path("lab.yaml").write_text(ENVIRONMENT.replace("rejoin: 200ms", edit or "rejoin: 200ms"), encoding="utf-8")
    assert command("run", "--out", "results/1", "--subject", f"commit={commit}").code == 2
    assert command("history", "import", "results/1").code == 0
    assert run_gate_check("--policy-ref", "main", subject=commit).code == expected


ONLY_SLOW = LEADER_POLICY.replace("]}", "], objectives: [converge-one-leader]}")
SHADOW = ONLY_SLOW + '  - {id: rest, scenarios: ["*"], mode: shadow}\n'


@pytest.mark.parametrize("policy", [ONLY_SLOW, SHADOW])
def test_an_invariant_that_cannot_block_is_reported(policy: str) -> None:
    """``lint`` warns about the policy, and every format of the decision names the failure that it ignored."""
    commit = commit_files(policy, "{converge: one-leader, within: 5s}", BROKEN)
    assert lint_rules() == ["MC310"]
    assert run_and_decide(commit)["open"]
    note = "ignored a failure of leader-killed, because no blocking requirement checks always-one-leader"
    for form in ("text", "markdown", "junit", "json"):
        assert note in run_gate_check("--format", form, subject=commit).out.replace("\\", "")


def lint_rules() -> list[str]:
    linted = command("lint", "chaos-gate.yaml")
    return [word.strip("[]:") for word in (linted.out + linted.err).split() if word.strip("[]:").startswith("MC3")]


@pytest.mark.parametrize(
    ("policy", "rules"),
    [
        (LEADER_POLICY + KNOWN, []),
        (LEADER_POLICY + KNOWN.replace("leader-killed", "leader-kiled"), ["MC309"]),
        (LEADER_POLICY + KNOWN.replace("converge-one-leader", '"converge-*"'), ["MC309"]),
        (ONLY_SLOW + KNOWN.replace("converge-one-leader", "always-one-at-most"), []),
        (ONLY_SLOW + '  - {id: rest, scenarios: ["*"]}\n', []),
        (LEADER_POLICY.replace("]}", "], mode: shadow}"), ["MC301", "MC310"]),
        (ONLY_SLOW + "files: [other.yaml]\n", []),
    ],
)
def test_lint_compares_the_policy_with_the_scenarios(policy: str, rules: list[str]) -> None:
    """A known failure must name an objective, and an invariant must block unless it is a known failure."""
    commit_files(policy, SLOW, HELD)
    assert sorted(lint_rules()) == rules
