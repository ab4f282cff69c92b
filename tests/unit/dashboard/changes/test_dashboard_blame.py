"""Tests that no build is suspected when a setting changed together with the commit."""

import re

from msgspec import structs

from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.trends.changes import describe_suspects, find_lasting_changes, runs_oldest_first
from meshkit_chaos.history.views.setting_changes import describe_other_changes
from tests.support.dashboard.page_reading import make_sources, page_text
from tests.support.gate.gate_builders import make_result, make_run

SETTING = "the scenario, its environment or a variable"


def make_result_with_plan(plan: str, *, tool: str = "1.0", environment_class: str = "lab-1") -> PastScenario:
    run = structs.replace(make_run("pass"), plan_digest=plan, tool=tool)
    return make_result("pass", runs=(run,), environment_class=environment_class)


def test_changed_plan_is_reported_as_setting_change() -> None:
    """Only differing plans count as a changed setting. Equal or missing plans leave the build as the only suspect."""
    assert describe_other_changes(make_result_with_plan("a"), make_result_with_plan("b")) == (SETTING,)
    assert describe_other_changes(make_result_with_plan("a"), make_result_with_plan("a")) == ()
    assert describe_other_changes(make_result_with_plan(""), make_result_with_plan("b")) == ()
    assert describe_other_changes(make_result("pass", runs=()), make_result_with_plan("b")) == ()


def test_changed_injection_window_is_reported(golden) -> None:
    """A new injection window is reported, because a scenario may always have failed at the new offsets."""
    before, after = make_result_with_plan("a"), make_result_with_plan("a")
    spread = structs.replace(after, runs=tuple(structs.replace(run, moment=1, spread=10) for run in after.runs))
    assert describe_other_changes(before, spread) == golden
    assert describe_other_changes(spread, spread) == ()


def test_plan_that_changes_every_night_is_ignored() -> None:
    """A plan that always differs explains nothing, because some YAML files name the build that they deploy."""
    assert (
        describe_other_changes(make_result_with_plan("b"), make_result_with_plan("c"), earlier=make_result_with_plan("a")) == ()
    )
    assert describe_other_changes(
        make_result_with_plan("b"), make_result_with_plan("c"), earlier=make_result_with_plan("b")
    ) == (SETTING,)


def test_changed_environment_and_tool_are_reported(golden) -> None:
    """A changed environment class or tool version is reported with its old and new value."""
    found = describe_other_changes(
        make_result_with_plan("a"), make_result_with_plan("a", tool="1.1", environment_class="lab-2")
    )
    assert found == golden


def test_shift_with_setting_change_blames_no_build(golden) -> None:
    """The scenario page reports the changed setting and does not link to the commit range."""
    results = []
    for night in range(40):
        late = night >= 25
        time = (2_200_000_000, 2_400_000_000) if late else (1_000_000_000, 1_200_000_000)
        run = structs.replace(make_run("pass", prefix=f"R{night}", time=time), plan_digest="b" if late else "a")
        results.append(make_result("pass", hours=24 * (40 - night), commit=f"c{night:03}", runs=(run,)))
    (found,) = find_lasting_changes(runs_oldest_first(results[::-1]), compare="https://forge/{last}...{first}").shifts
    assert describe_suspects(found) == golden
    assert found.compare == ""


def test_first_failure_after_setting_change_blames_no_build(golden) -> None:
    """One failure cannot show a lasting change, but a changed setting is still reported. Otherwise there is no explanation."""
    subject = {"commit": "900d", "branch": "main"}
    old = [structs.replace(make_result_with_plan("a"), at=at, invocation=f"I{at}", subject=subject) for at in (2, 1)]
    failed = structs.replace(make_result("fail", runs=(structs.replace(make_run("fail"), plan_digest="b", tool="1.0"),)), at=3)
    assert re.search("Change: (.*?) Measured", page_text(make_sources(failed, *old)))[1] == golden
    same = structs.replace(make_result("fail", runs=(structs.replace(make_run("fail"), plan_digest="a", tool="1.0"),)), at=3)
    assert "Change:" not in page_text(make_sources(same, *old))
