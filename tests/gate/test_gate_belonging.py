"""Tests that a build must pass the scenarios of the protected branch that it belongs to, and no others."""

from __future__ import annotations

from pathlib import Path

import pytest
from command_lines import command, write_documents
from gate_repository import POLICY, begun, check, committed, git
from gate_worlds import NOW, history, policy, result
from msgspec import structs
from virtual_runs import SCENARIO, document, scenario_text

from meshkit_chaos.dashboard.readiness.page import load_readiness
from meshkit_chaos.dashboard.source_factory import build_sources
from meshkit_chaos.gate.backtest import run_backtest
from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.gate.decision_steps import evaluate_gate
from meshkit_chaos.gate.overrides import Overrides
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.release_candidate import Subject
from meshkit_chaos.history.data_model import PastScenario, RecordedScenarios
from meshkit_chaos.history.project_history import open_history
from meshkit_chaos.judge.verdict import VerdictName

EVERY = "version: 1\nmatch: commit\nrequirements:\n  - {id: all, scenarios: [%s]}\n"

WHOLE = ScenarioSources(lambda _: RecordedScenarios(file="chaos-scenarios.yaml", scenarios={}, whole=True))


def of(branch: str, commit: str, scenario: str, hours: float, verdict: VerdictName = "pass") -> PastScenario:
    return result(verdict, hours=hours, scenario=scenario, subject={"commit": commit, "branch": branch})


def asked(commit: str, *results: PastScenario, whole: bool = True, select: str = '"*"') -> Decision:
    """Evaluate the gate without a readable repository. ``whole`` is whether each run covered the whole scenario file."""
    forms = ScenarioSources(lambda _: RecordedScenarios(file="chaos-scenarios.yaml", scenarios={}, whole=whole))
    return evaluate_gate(
        history(*results), policy(EVERY % select), Subject(pairs={"commit": commit}), NOW, Overrides(), sources=forms
    )


def test_a_new_scenario_on_main_closes_no_release_branch(golden) -> None:
    """Builds of main require the new scenario, but a build of a release branch requires only that branch's scenarios."""
    past = (of("release/1.1", "r1", "a", 5), of("main", "m0", "a", 4), of("main", "m1", "a", 2), of("main", "m1", "new", 2))
    decision = asked("r1", *past)
    assert decision.open, decision
    assert decision.notes == golden
    assert asked("m0", *past).sentence == golden


def test_a_build_drops_no_scenario_of_its_branch(golden) -> None:
    """Neither a run on an unprotected branch nor a run of part of the file removes a required scenario."""
    before = (
        of("release/1.1", "r0", "a", 9),
        of("release/1.1", "r0", "b", 9),
        of("main", "m", "a", 8),
        of("main", "m", "b", 8),
    )
    assert asked("mine", *before, of("feature", "mine", "a", 1)).exit_code == 2
    decision = asked("r1", *before, of("release/1.1", "r1", "a", 1), whole=False)
    assert decision.exit_code == 2
    assert decision.sentence == golden


@pytest.mark.parametrize("verdict", ["pass", "fail"])
def test_a_retired_scenario_is_not_asked_for(verdict: VerdictName) -> None:
    """A scenario is retired once a full run on its branch omits it, but it still blocks a build that failed it."""
    past = (of("main", "m0", "a", 9), of("main", "m0", "old", 9, verdict), of("main", "m1", "a", 2))
    assert asked("m1", *past).open
    assert asked("m0", *past).exit_code == (1 if verdict == "fail" else 0)


def test_a_replay_asks_for_what_the_branch_had_then() -> None:
    """In a backtest, nightly runs after a scenario was retired are not blocked for lacking it."""
    past = history(of("main", "m0", "a", 9), of("main", "m0", "old", 9), of("main", "m1", "a", 2))
    found = run_backtest(past, policy(EVERY % '"*"'), since=None, before=None, sources=WHOLE)
    assert (len(found.replayed), found.blocked) == (2, ())


def test_a_policy_that_names_a_retired_scenario_is_told(golden) -> None:
    """A scenario that the policy names is required until the policy changes, and the remedy explains this."""
    past = (of("main", "m0", "old", 9), of("main", "m1", "a", 2))
    (item,) = asked("m1", *past, select="old").items
    assert item.code == "other-subject"
    assert item.remedy == golden


@pytest.mark.parametrize("select", ["lost", "killed", "'*'"])
def test_a_renamed_scenario_is_asked_for_by_the_name_that_the_branch_has(select: str) -> None:
    """If only main renamed a scenario, each branch requires its own id, whichever id the policy uses."""
    new = structs.replace(of("main", "m1", "lost", 2), was="killed")
    past = (of("main", "m0", "killed", 9), of("release/1.1", "r1", "killed", 5), new)
    for commit in ("r1", "m1"):
        assert asked(commit, *past, select=select).open, commit
    assert not asked("mine", *past, of("feature", "mine", "easy", 1), select=select).open
    assert not asked("r1", *past[:1], of("release/1.1", "r1", "killed", 5, "fail"), new, select=select).open


def test_where_nothing_tells_the_gate_says_how_to_tell_it(golden) -> None:
    """If the gate cannot determine whether a scenario was retired, the remedy allows that it may no longer be runnable."""
    past = (of("main", "m0", "a", 9), of("main", "m0", "old", 9), of("main", "m1", "a", 2))
    remedy = next(item.remedy for item in asked("m1", *past, whole=False).items if item.scenario == "old")
    assert remedy == golden


def scenarios(*names: str) -> str:
    return document(*(scenario_text(head=SCENARIO.replace("leader-killed", name)) for name in names))


def ran(name: str, branch: str, text: str, *selection: str, code: int = 0) -> None:
    file = write_documents(Path("lab"), text)
    subject = ("--subject", f"commit={name}", "--subject", f"branch={branch}")
    assert command("run", *selection, "--file", file, "--out", f"results/{name}", *subject).code == code
    assert command("history", "import", f"results/{name}").code == 0


def test_git_tells_what_a_branch_has(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Even after partial runs, git shows which scenarios were retired, added on another branch, or moved to another file."""
    begun(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace("leader-killed", '"*"'), encoding="utf-8")
    ran("m0", "main", scenarios("a", "b"))
    committed("two scenarios")
    git("branch", "release/1.1")
    ran("m1", "main", scenarios("a", "c"), "a", "c")
    committed("b is retired, c is new")
    assert check("--policy-ref", "main", subject="m1").code == 0
    ran("r1", "release/1.1", scenarios("a", "b"), "a", "b")
    git("checkout", "-q", "lab")
    assert check("--policy-ref", "main", subject="r1").code == 0
    ran("m2", "main", scenarios("a"), "a")
    Path("lab/more.yaml").write_text(scenarios("c"), encoding="utf-8")
    committed("c moved")
    assert "c has no result for this build" in check("--policy-ref", "main", subject="m2").out


def test_the_dashboard_lets_go_of_what_was_retired(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """A scenario that failed and was then removed from the file no longer blocks main on the dashboard."""
    begun(tmp_path, monkeypatch)
    slow = scenario_text(head=SCENARIO.replace("leader-killed", "old"), objectives="[{converge: one-leader, within: 500ms}]")
    ran("m0", "main", document(scenario_text(), slow), code=1)
    assert headline() == golden
    ran("m1", "main", document(scenario_text()))
    assert headline() == golden


def headline() -> str:
    with open_history() as opened:
        made = load_readiness(
            build_sources(opened, policy=None, overrides=None, log=None, compare="", project="mesh"), by="branch"
        )
    return made.sentence.partition(" The results are simulated")[0]
