"""Tests of the values that the history derives from an invocation's results, and from nothing else."""

from itertools import pairwise
from pathlib import Path

import pytest

from meshkit_chaos.history.importing.values import to_history_values
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.views.setting_changes import describe_other_changes
from meshkit_chaos.verdict.results import read_results
from tests.support.run.virtual_runs import invoke, scenario_file_text, scenario_text


def scenarios_by_id(folder: Path) -> dict[str, PastScenario]:
    return {one.scenario: one for one in to_history_values(read_results(folder))[1]}


@pytest.mark.parametrize(
    "steps",
    [
        "[{fault: rolling-restart, target: {count: 2}}]",
        "[{fault: rolling-restart, target: {share: 100%}}]",
        "[{wait: 1s, jitter: 1s}, {fault: kill, target: {role: leader}, hold: 6s}]",
        "[{repeat: 2, jitter: 1s, steps: [{fault: kill, target: {role: leader}, hold: 6s}]}]",
    ],
)
def test_another_seed_is_no_changed_setting(tmp_path: Path, steps: str) -> None:
    """The seed orders the members of a rolling fault and chooses the jitter. Another limit is still a change."""
    results = []
    for seed, limit in ((0, "5s"), (1, "5s"), (2, "5s"), (3, "5s"), (3, "6s")):
        text = scenario_file_text(scenario_text(steps=steps, objectives=f"[{{converge: one-leader, within: {limit}}}]"))
        invoke(tmp_path / f"{seed}-{limit}", text, seed=seed)
        results.append(scenarios_by_id(tmp_path / f"{seed}-{limit}")["leader-killed"])
    assert all(one.runs for one in results)
    assert [bool(describe_other_changes(*pair)) for pair in pairwise(results)] == [False, False, False, True]
