"""Property tests that worse or missing evidence never opens the gate."""

from dataclasses import dataclass

from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastInvocation, PastRun, PastScenario
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import (
    COMMIT_POLICY,
    NOW,
    SECOND,
    make_decision,
    make_invocation,
    make_overrides,
    make_policy,
    make_result,
    make_run,
)
from tests.support.gate.override_texts import OVERRIDE_TEMPLATE
from tests.support.thoroughness import examples

VERDICTS: tuple[VerdictName, ...] = ("pass", "inconclusive", "fail", "invalid", "not-run")
WORSE_VERDICTS: dict[VerdictName, tuple[VerdictName, ...]] = {
    "pass": VERDICTS,
    "inconclusive": ("inconclusive", "invalid", "not-run", "fail"),
    "invalid": ("inconclusive", "invalid", "not-run", "fail"),
    "not-run": ("inconclusive", "invalid", "not-run", "fail"),
    "fail": ("fail",),
}
"""The verdicts that are no better than each verdict. The order is pass, no evidence, then failure, which no pass offsets."""
POLICIES: dict[str, Policy] = {
    "plain": make_policy(COMMIT_POLICY),
    "several runs, one objective": make_policy(
        b"version: 1\nmatch: commit\nrequirements:\n"
        b"  - {id: a, scenarios: ['*'], runs: 2, objectives: [converge-one-leader], environment_class: lab-*}\n"
    ),
    "by digest": make_policy(
        b"version: 1\nfresh: 48h\nrequirements:\n  - {id: a, tags: [release]}\n  - {id: b, mode: shadow, scenarios: [x]}\n"
        b"exercised_within: {leadership: 3d}\n"
    ),
    "compared strictly": make_policy(
        b"version: 1\nmatch: commit\nregression: {false_alarms: 100%, minimum_failures: 1, effect: 0%, dead_band: 0%,\n"
        b"  until_baseline: absolute-only, baseline: {subject: {branch: old}, lag: 0s, at_least: 2}}\n"
        b"requirements:\n  - {id: a, scenarios: ['leader-*'], regression: on, fresh: 300d}\n"
    ),
    "compared": make_policy(
        b"version: 1\nmatch: commit\nregression: {false_alarms: 20%, minimum_failures: 1, until_baseline: absolute-only,\n"
        b"  baseline: {subject: {branch: old}, lag: 0s, at_least: 2}}\n"
        b"requirements:\n  - {id: a, scenarios: ['leader-*'], regression: on}\n"
    ),
}
OVERRIDE_FILES: dict[str, Overrides | None] = {
    "none": None,
    "time": make_overrides(OVERRIDE_TEMPLATE % "{within: 9s}"),
    "count": make_overrides(OVERRIDE_TEMPLATE % "{failing_runs: 2}"),
}
SCENARIO_IDS = ("leader-killed", "leader-paused", "x")


@dataclass(frozen=True)
class GeneratedHistory:
    """The invocations, with the scenarios that they announced, and the results of one generated example."""

    invocations: tuple[PastInvocation, ...]
    results: tuple[PastScenario, ...]

    def decided(self, about: str, file: str) -> Decision:
        return make_decision(MemoryHistory(self.invocations, self.results), POLICIES[about], OVERRIDE_FILES[file])

    def without(self, gone: PastScenario) -> GeneratedHistory:
        return GeneratedHistory(self.invocations, tuple(one for one in self.results if one is not gone))

    def replaced(self, old: PastScenario, new: PastScenario) -> GeneratedHistory:
        return GeneratedHistory(self.invocations, tuple(new if one is old else one for one in self.results))


def timed_result(verdict: VerdictName, *, scenario: str, hours: float, commit: str, times: list[int]) -> PastScenario:
    """Build a result with one run per entry of ``times``. Runs that neither passed nor failed have no time."""
    runs: tuple[PastRun, ...] = tuple(
        make_run(verdict, number, prefix=f"{scenario}{hours}{commit}", time=_time_bounds(verdict, seconds))
        for number, seconds in enumerate(times, 1)
    )
    more = {"tags": ("release",), "modules": ("leadership",)}
    branch = {"commit": commit, "branch": "old" if commit == "old" else "main"}
    return make_result(
        verdict, hours=hours, scenario=scenario, runs=runs, subject=branch, invocation=f"I{hours}{commit}", **more
    )


def _time_bounds(verdict: VerdictName, seconds: int) -> tuple[int | None, int | None]:
    return (seconds * SECOND, seconds * SECOND + 1) if verdict in ("pass", "fail") else (None, None)


@st.composite
def generated_histories(draw: st.DrawFn) -> GeneratedHistory:
    """Generate a few invocations of the build under test, of another build, and of old releases."""
    results: list[PastScenario] = []
    invocations: list[PastInvocation] = []
    for commit, most in (("c0ffee", 3), ("other", 1), ("old", 6)):
        for hours in draw(st.lists(st.sampled_from([1, 5, 30, 60, 300]), max_size=most, unique=True)):
            scenarios = draw(st.lists(st.sampled_from(SCENARIO_IDS[:2]), min_size=1, max_size=2, unique=True))
            ones = [
                timed_result(
                    draw(st.sampled_from(VERDICTS)) if commit != "old" else "pass",
                    scenario=name,
                    hours=hours,
                    commit=commit,
                    times=draw(st.lists(st.integers(1, 9), min_size=1 if commit != "c0ffee" else 0, max_size=3)),
                )
                for name in scenarios
            ]
            results += ones
            invocations.append(make_invocation(ones, *draw(st.lists(st.just("leader-killed"), max_size=1))))
    return GeneratedHistory(tuple(invocations), tuple(results))


def results_of_build(world: GeneratedHistory) -> list[PastScenario]:
    return [one for one in world.results if one.subject["commit"] == "c0ffee"]


@settings(max_examples=examples(80), deadline=None)
@given(
    world=generated_histories(),
    about=st.sampled_from(sorted(POLICIES)),
    file=st.sampled_from(sorted(OVERRIDE_FILES)),
    data=st.data(),
)
def test_losing_a_passing_result_never_opens_the_gate(
    world: GeneratedHistory, about: str, file: str, data: st.DataObject
) -> None:
    """A closed gate stays closed when a passing result is removed, because the announced scenario is then missing."""
    passing = [one for one in results_of_build(world) if one.verdict == "pass"]
    if not passing or world.decided(about, file).open:
        return
    assert not world.without(data.draw(st.sampled_from(passing))).decided(about, file).open


@settings(max_examples=examples(80), deadline=None)
@given(world=generated_histories(), about=st.sampled_from(sorted(POLICIES)), data=st.data())
def test_worse_result_never_opens_the_gate(world: GeneratedHistory, about: str, data: st.DataObject) -> None:
    """A closed gate stays closed when a result of the build under test gets a worse verdict."""
    if not results_of_build(world) or world.decided(about, "none").open:
        return
    old = data.draw(st.sampled_from(results_of_build(world)))
    verdict = data.draw(st.sampled_from(WORSE_VERDICTS[old.verdict]))
    times = [(run.objectives[0].lo or SECOND) // SECOND for run in old.runs]
    hours = (NOW - old.at) // (3600 * SECOND)
    worse = timed_result(verdict, scenario=old.scenario, hours=hours, commit="c0ffee", times=times)
    assert not world.replaced(old, worse).decided(about, "none").open


@settings(max_examples=examples(80), deadline=None)
@given(
    world=generated_histories(),
    about=st.sampled_from(sorted(POLICIES)),
    file=st.sampled_from(["time", "count"]),
    data=st.data(),
)
def test_worse_result_never_opens_the_gate_with_an_override(
    world: GeneratedHistory, about: str, file: str, data: st.DataObject
) -> None:
    """With an override, worsening a pass or failure never opens the gate. Only turning missing evidence into a failure can."""
    decided_ones = [one for one in results_of_build(world) if one.verdict in ("pass", "fail")]
    if not decided_ones or world.decided(about, file).open:
        return
    old = data.draw(st.sampled_from(decided_ones))
    verdict = data.draw(st.sampled_from(WORSE_VERDICTS[old.verdict]))
    times = [(run.objectives[0].lo or SECOND) // SECOND + data.draw(st.integers(0, 3)) for run in old.runs]
    hours = (NOW - old.at) // (3600 * SECOND)
    worse = timed_result(verdict, scenario=old.scenario, hours=hours, commit="c0ffee", times=times)
    assert not world.replaced(old, worse).decided(about, file).open


@settings(max_examples=examples(80), deadline=None)
@given(world=generated_histories(), about=st.sampled_from(sorted(POLICIES)), file=st.sampled_from(sorted(OVERRIDE_FILES)))
def test_open_gate_has_a_pass_or_override_for_every_requirement(world: GeneratedHistory, about: str, file: str) -> None:
    """If the gate is open, each required scenario has a pass of the build or an override that was used."""
    decision = world.decided(about, file)
    if decision.open:
        blocking = [item for item in decision.items if item.mode == "blocking"]
        assert blocking
        assert all(item.code in ("passed", "waived") for item in blocking)
        assert all(item.overrides for item in blocking if item.code == "waived")
        assert decision.exit_code == 0
    else:
        assert decision.exit_code in (1, 2)
