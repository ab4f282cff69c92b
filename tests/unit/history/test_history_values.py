"""Tests of the values that the history derives from an invocation's results, and from nothing else."""

import shutil
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.history.importing.values import plan_digest, to_history_values
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.views.setting_changes import describe_other_changes
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.results import read_results
from tests.support.paths import SUPPORT
from tests.support.run.virtual_runs import invoke, scenario_file_text, scenario_text

TWO_SCENARIOS = scenario_file_text(
    scenario_text(more="tags: [smoke]\nmodules: [leadership]"),
    scenario_text(objectives="[{converge: one-leader, within: 500ms}]").replace("id: leader-killed", "id: too-strict"),
)


def scenarios_by_id(folder: Path) -> dict[str, PastScenario]:
    return {one.scenario: one for one in to_history_values(read_results(folder))[1]}


def test_past_run_has_all_fields_that_the_gate_needs(tmp_path: Path) -> None:
    """The derived values include each run's verdict, timestamps, digests, and measured times with their limits."""
    invoke(tmp_path / "out", TWO_SCENARIOS)
    invocation, scenarios = to_history_values(read_results(tmp_path / "out"))
    assert invocation.announced == ("leader-killed", "too-strict")
    assert invocation.verdict == "fail"
    good, bad = scenarios
    assert (good.verdict, good.modules, good.tags) == ("pass", ("leadership",), ("smoke",))
    assert (bad.verdict, bad.subject) == ("fail", {"version": "1"})
    run = good.runs[0]
    assert run.started < run.ended
    assert run.journal_digest
    assert run.plan_digest
    assert run.binaries
    objective = run.objectives[0]
    assert objective.lo is not None
    assert objective.hi is not None
    assert 0 < objective.lo < objective.hi <= 5 * 10**9 == objective.limit


def test_renamed_scenario_records_its_former_id(tmp_path: Path) -> None:
    """The history stores the former id, and a rename does not change the plan digest."""
    invoke(tmp_path / "before", scenario_file_text(scenario_text()))
    invoke(tmp_path / "after", scenario_file_text(scenario_text(more="was: leader-crashed")))
    before, after = (scenarios_by_id(tmp_path / name)["leader-killed"] for name in ("before", "after"))
    assert (before.was, after.was) == ("", "leader-crashed")
    assert before.runs[0].plan_digest == after.runs[0].plan_digest


def test_an_announced_scenario_without_a_result_is_kept(tmp_path: Path) -> None:
    """A scenario whose record is missing is stored as a non-pass with its tags and no runs."""
    invoke(tmp_path / "out", TWO_SCENARIOS)
    shutil.rmtree(tmp_path / "out" / "runs" / "leader-killed")
    gone = scenarios_by_id(tmp_path / "out")["leader-killed"]
    assert gone.verdict != "pass"
    assert (gone.runs, gone.tags, gone.modules) == ((), ("smoke",), ("leadership",))


def test_plans_of_old_records_keep_their_digests() -> None:
    """An old record's plan keeps its digest, although the grammar has gained keys since it was imported."""
    old = read_record(SUPPORT / "verdict/journals/simulated-two-faults-pass")
    assert plan_digest(old) == "4a4181df1727d72e8a2f4367ac91627b091e091a28643666467210414fd1e04f"


def test_two_seeds_have_one_plan_digest(tmp_path: Path) -> None:
    """The plan digest covers the faults and the kind of system, not which member was chosen at random."""
    digests = set()
    for seed in (1, 2):
        invoke(tmp_path / str(seed), TWO_SCENARIOS, seed=seed)
        digests.add(scenarios_by_id(tmp_path / str(seed))["leader-killed"].runs[0].plan_digest)
    assert len(digests) == 1


def test_a_what_if_never_enters_history(tmp_path: Path) -> None:
    """A verdict that was computed with changed thresholds is rejected."""
    invoke(tmp_path / "out", TWO_SCENARIOS)
    results = read_results(tmp_path / "out")
    what_if = structs.replace(results.verdict, what_if=True)
    with pytest.raises(ValueError, match="what-if"):
        to_history_values(
            type(results)(started=results.started, verdict=what_if, records=results.records, folders=results.folders)
        )


def test_a_run_after_env_up_is_not_described_as_an_edit(tmp_path: Path) -> None:
    """Its settings differ from those of a fresh deployment, although no file has changed."""
    invoke(tmp_path, scenario_file_text(scenario_text()))
    fresh = scenarios_by_id(tmp_path)["leader-killed"]
    context = structs.replace(fresh.context, options=("--env", "lab"), settings="other", unseeded_settings="")
    (change,) = describe_other_changes(structs.replace(fresh, context=context), fresh)
    assert "env up" in change
