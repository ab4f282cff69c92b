"""Tests of results whose recovery time straddles the limit: overrides must cover them all, and comparisons use them."""

from itertools import permutations

import pytest
from msgspec import structs

from tests.support.gate.gate_builders import make_overrides, make_policy, make_result, make_run, make_voids
from tests.support.gate.override_texts import OVERRIDE_TEMPLATE
from tests.support.gate.regression_builders import (
    CLOSED,
    FAST_MS,
    candidate_result,
    compare_results,
    past_release,
    runs_taking,
)

THREE_RUNS = make_policy("version: 1\nmatch: commit\nruns: 3\nrequirements: [{id: a, scenarios: [leader-killed]}]\n")
POLICIES = pytest.mark.parametrize("rules", [THREE_RUNS, CLOSED], ids=["limits", "regression"])
RELEASE = past_release("1.4.1", 21)


def borderline(hours, ms, count=1, **changes):
    """Build a result whose recovery times lie between 4.9 s and ``ms``, around the limit of 5 s."""
    time = (4900 * 10**6, ms * 10**6)
    runs = (make_run("inconclusive", n, time=time, outcome="completed", prefix=f"B{hours}-", **changes) for n in range(count))
    return make_result("inconclusive", hours=hours, runs=tuple(runs))


def with_rejoin(result, ms, verdict="pass"):
    """Add a second objective, which passes in every run, and has ``verdict`` in the result."""
    rejoin = structs.replace(runs_taking(ms)[0].objectives[0], name="rejoin")
    runs = tuple(structs.replace(run, objectives=(*run.objectives, rejoin)) for run in result.runs)
    return structs.replace(result, runs=runs, objectives={**result.objectives, "rejoin": verdict})


def decide(*results, accept="", rules=CLOSED):
    """Return the decision and its item, with an override that accepts ``accept``."""
    return compare_results(*results, rules=rules, file=make_overrides(OVERRIDE_TEMPLATE % accept) if accept else None)


@POLICIES
@pytest.mark.parametrize("hours", list(permutations((1, 2))))
@pytest.mark.parametrize(("accept", "is_open"), [("{within: 6200ms}", False), ("{within: 6500ms}", True)])
def test_a_luckier_rerun_does_not_hide_a_time_from_an_override(rules, hours, accept, is_open):
    """The order of the results does not matter."""
    decision, _ = decide(borderline(hours[0], 6500, 3), borderline(hours[1], 6000, 3), RELEASE, accept=accept, rules=rules)
    assert (decision.open, decision.overrides[0].refusal) == (is_open, "" if is_open else "beyond")


@pytest.mark.parametrize(("most", "is_open"), [(1, False), (3, False), (4, True)])
def test_failing_runs_counts_the_borderline_runs_of_all_results(most, is_open):
    """One more borderline run does not turn a rejected override into an accepted one."""
    results = borderline(1, 6000), borderline(2, 6000, 3)
    assert decide(*results, accept=f"{{failing_runs: {most}}}", rules=THREE_RUNS)[0].open is is_open


@POLICIES
@pytest.mark.parametrize("earlier", ["invalidated", "with a crashed run"])
def test_an_override_must_cover_a_time_whose_result_does_not_count(rules, earlier):
    """The suggested override covers that time too."""
    slow = borderline(2, 8000, invalidated="noise" if earlier == "invalidated" else "")
    if earlier == "with a crashed run":
        slow = structs.replace(slow, runs=(*slow.runs, make_run("inconclusive", 9)))
    decision, item = decide(borderline(1, 6000, 3), slow, RELEASE, accept="{within: 7s}", rules=rules)
    assert (decision.open, decision.overrides[0].refusal) == (False, "beyond")
    assert "--within 10s" in item.commands[-1]


@pytest.mark.parametrize("invalidated", ["", "noise"])
def test_a_comparison_counts_borderline_runs(invalidated):
    """The gate suggests an override, because invalidating the runs changes nothing."""
    item = decide(borderline(5, 5100, 6, invalidated=invalidated), candidate_result(960, 1010, 1040), RELEASE)[1]
    assert (item.code, [command.split()[1:3] for command in item.commands]) == ("regression", [["gate", "override"]])
    assert any("median at least 4.9 s" in comparison.sentence for comparison in item.comparisons)


def test_voiding_an_aborted_run_keeps_the_borderline_runs_beside_it():
    """The gate advises that itself."""
    result = borderline(5, 5100, 6)
    results = (
        structs.replace(result, runs=(*result.runs, make_run("inconclusive", 9))),
        candidate_result(960, 1010, 1040),
        RELEASE,
    )
    assert "history invalidate R9 " in decide(*results)[1].commands[0]
    assert compare_results(*results, rules=CLOSED, file=make_voids("R9"))[1].code == "regression"


def test_an_interrupted_result_is_still_a_baseline():
    """Its completed runs are compared, and its last run is not."""
    release = structs.replace(RELEASE, verdict="inconclusive", runs=(*RELEASE.runs, make_run("inconclusive", 9)))
    item = decide(candidate_result(2000, 2100, 1900), release)[1]
    assert (item.code, {comparison.old for comparison in item.comparisons}) == ("regression", {len(RELEASE.runs)})


def test_a_build_as_borderline_as_its_baseline_is_no_regression():
    """Borderline runs count alike on both sides."""
    earlier = structs.replace(borderline(480, 5100, 9), subject=RELEASE.subject)
    own = borderline(5, 5100, 9), candidate_result(*FAST_MS)
    assert decide(*own, RELEASE)[1].code == "regression"
    assert decide(*own, RELEASE, earlier)[1].code == "passed"


def test_one_borderline_run_before_enough_passes_is_no_regression():
    """It is compared, so it needs neither an override nor an invalidation."""
    item = decide(borderline(5, 5100), candidate_result(960, 1010, 1040), RELEASE)[1]
    assert (item.code, {comparison.new for comparison in item.comparisons}) == ("passed", {4})


@pytest.mark.parametrize(("accept", "is_open"), [("{within: 5s}", False), ("{failing_runs: 5}", False), ("{within: 6s}", True)])
def test_an_override_for_a_slowdown_must_cover_earlier_borderline_runs(accept, is_open):
    """The newer passes do not replace them."""
    assert decide(borderline(5, 5100, 6), candidate_result(960, 1010, 1040), RELEASE, accept=accept)[0].open is is_open


def test_time_override_covers_a_slowdown_of_only_borderline_runs():
    """The override that accepts the runs also accepts their slowdown, although none of them passed."""
    decision, item = decide(*(borderline(hours, 5100) for hours in (0.5, 1, 2)), RELEASE, accept="{within: 9s}")
    assert any(comparison.worse for comparison in item.comparisons)
    assert (decision.exit_code, item.code) == (0, "waived")


def test_an_objective_that_passed_every_run_needs_no_override():
    """It has no verdict only because the borderline runs of the other objective ended the repeats."""
    result = with_rejoin(borderline(1, 5100, 3), 1000, "inconclusive")
    assert "rejoin" not in decide(result, rules=THREE_RUNS)[1].commands[-1]
    assert decide(result, accept="{within: 6s}", rules=THREE_RUNS)[0].open


def test_slowdown_beside_an_accepted_borderline_run_needs_an_override():
    """Invalidating the accepted run would not help, because another objective closes the gate."""
    own = with_rejoin(borderline(0.5, 5100), 3000), with_rejoin(candidate_result(960, 1010, 1040), 3000)
    item = decide(*own, with_rejoin(RELEASE, 1000), accept="{within: 9s}")[1]
    assert (item.code, [command.split()[1:3] for command in item.commands]) == ("regression", [["gate", "override"]])
