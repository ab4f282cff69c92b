"""The self-test of a gate policy: bad evidence is planted in a synthetic history, and must never open the gate.

The control comes first, because a gate that can never open proves nothing by staying closed. Then each kind of bad evidence and
of invalid override is tried for each blocking requirement.
"""

from collections.abc import Callable, Iterator
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Accepted, Override, Overrides
from meshkit_chaos.gate.overrides.renewals import OverridesSnapshot, snapshot_overrides, with_renewals
from meshkit_chaos.gate.policy.model import Policy, Requirement
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE, last_due_time
from meshkit_chaos.gate.policy.selection import select_scenarios
from meshkit_chaos.gate.selftest.evasions import decide_with_raised_limit, generate_evasions
from meshkit_chaos.gate.selftest.history import (
    SECOND,
    SYNTHETIC_SUBJECT,
    SyntheticHistory,
    build_passing_history,
    with_verdict,
)
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.executables import SIMULATED
from meshkit_chaos.verdict.model import EnvironmentName, OutcomeName

_DAY: Final = 86_400 * SECOND


class SelfTestCase(Struct, frozen=True, kw_only=True):
    """One case of the gate policy's self-test: deliberately bad synthetic evidence, and whether it opened the gate.

    ``scenario`` is empty if the case concerns the whole policy.
    """

    situation: str
    scenario: str
    opened: bool
    sentence: str


class SelfTestReport(Struct, frozen=True, kw_only=True):
    """The outcome of a policy's self-test. ``control`` is the decision on the history without any bad evidence."""

    control: Decision
    planted: tuple[SelfTestCase, ...]

    @property
    def opened(self) -> tuple[SelfTestCase, ...]:
        """The self-test cases in which the release gate wrongly opened despite bad evidence."""
        return tuple(one for one in self.planted if one.opened)


ResultMutation = Callable[[PastScenario], PastScenario | None]


def run_self_test(policy: Policy, *, now: int) -> SelfTestReport:
    """Check that a gate policy opens on good synthetic evidence and stays closed on bad. Reads no real history."""
    requirements = tuple(structs.replace(one, clusters=()) for one in policy.requirements)
    report = _self_test_without_clusters(structs.replace(policy, requirements=requirements), now=now)
    if not report.control.open:
        return report
    return structs.replace(report, planted=(*report.planted, *_missing_cluster_cases(policy, now=now)))


def _missing_cluster_cases(policy: Policy, *, now: int) -> Iterator[SelfTestCase]:
    """Yield the gate self-test cases in which everything passed in all required clusters but one."""
    every = {name for one in policy.requirements for name in one.clusters}
    for missing in dict.fromkeys(one.clusters[0] for one in policy.requirements if one.clusters and one.mode == "blocking"):
        history = build_passing_history(policy, now=now).with_clusters(sorted(every - {missing}))
        yield _make_case(f"no result from the cluster {missing}", "", _decide_on(policy, history, now=now))


def _self_test_without_clusters(policy: Policy, *, now: int) -> SelfTestReport:
    """Run a gate policy's self-test: first on an all-passing history, then on each bad case that involves no clusters."""
    history = build_passing_history(policy, now=now)
    control = _decide_on(policy, history, now=now)
    if not control.open:
        return SelfTestReport(control=control, planted=())
    relaxed = (
        (scenario, decide_with_raised_limit(policy, history, scenario, now=now))
        for scenario in _sample_blocking_scenarios(policy, history)
    )
    planted = [
        _make_case(situation, scenario, _decide_on(policy, changed, now=now))
        for requirement in policy.requirements
        if requirement.mode == "blocking"
        for scenario in select_scenarios(requirement, history.current)[:1]
        for situation, changed in _bad_scenario_histories(requirement, policy, history, scenario, now=now)
    ]
    planted += [
        _make_case(situation, "", _decide_on(policy, changed, now=now))
        for situation, changed in _bad_overall_histories(policy, history, now=now)
    ]
    planted += [_make_case("passed, with a limit that the build raised itself", *one) for one in relaxed]
    planted += list(_invalid_override_cases(policy, history, now=now))
    return SelfTestReport(control=control, planted=tuple(planted))


def _sample_blocking_scenarios(policy: Policy, history: SyntheticHistory) -> tuple[str, ...]:
    """Return the id of one scenario from each blocking requirement of a gate policy, for its self-test."""
    requirements = (one for one in policy.requirements if one.mode == "blocking")
    return tuple(dict.fromkeys(name for one in requirements for name in select_scenarios(one, history.current)[:1]))


def _decide_on(policy: Policy, history: SyntheticHistory, *, now: int, overrides: Overrides | None = None) -> Decision:
    """Return the gate's decision on a synthetic history."""
    return evaluate_gate(Sources(history.history(), policy, SYNTHETIC_SUBJECT, now=now), overrides or Overrides())


def _make_case(situation: str, scenario: str, decision: Decision) -> SelfTestCase:
    """Build a gate self-test case from a description of the bad evidence and the gate's decision on it."""
    return SelfTestCase(situation=situation, scenario=scenario, opened=decision.open, sentence=decision.sentence)


def _bad_scenario_histories(
    requirement: Requirement, policy: Policy, history: SyntheticHistory, scenario: str, *, now: int
) -> Iterator[tuple[str, SyntheticHistory]]:
    """Yield a description and a synthetic history for each way in which one scenario's evidence can be bad.

    The gate's self-test checks that none of these histories opens the gate.
    """
    for situation, change in _result_mutations(requirement, policy, now=now):
        yield situation, _mutate_result(history, scenario, change)
    announced = structs.replace(
        history.invocation, announced=tuple(name for name in history.invocation.announced if name != scenario)
    )
    if scenario in requirement.scenarios or len(select_scenarios(requirement, history.current)) <= requirement.at_least:
        nowhere = _mutate_result(history, scenario, lambda _: None)
        before = tuple((one, tuple(r for r in results if r.scenario != scenario)) for one, results in history.before)
        yield "never scheduled, never run", SyntheticHistory(invocation=announced, current=nowhere.current, before=before)
    yield from generate_evasions(requirement, policy, history, scenario, now=now)


def _mutate_result(history: SyntheticHistory, scenario: str, change: ResultMutation) -> SyntheticHistory:
    """Return a synthetic history with ``change`` applied to the build's result of one scenario.

    If ``change`` returns None, the result is removed.
    """
    current = (change(one) if one.scenario == scenario else one for one in history.current)
    kept = tuple(one for one in current if one is not None)
    return SyntheticHistory(invocation=history.invocation, current=kept, before=history.before)


def _result_mutations(requirement: Requirement, policy: Policy, *, now: int) -> Iterator[tuple[str, ResultMutation]]:
    """Yield ways to spoil a passing result for the gate's self-test, such as making it failed or stale.

    Each is a description and a function that changes the result.
    """
    yield "failed", lambda one: with_verdict(one, "fail")
    yield "inconclusive", lambda one: with_verdict(one, "inconclusive")
    yield "invalid", lambda one: with_verdict(one, "invalid")
    yield "refused", lambda one: with_verdict(structs.replace(one, runs=()), "not-run")
    yield "scheduled, but no run left a journal", lambda one: with_verdict(structs.replace(one, runs=()), "inconclusive")
    yield "scheduled, but the result is missing", lambda _: None
    yield "stale", lambda one: structs.replace(one, at=now - requirement.fresh.ns - SECOND)
    yield "dated in the future", lambda one: structs.replace(one, at=now + _DAY)
    yield "passed for another build", _as_other_build
    yield "environment left dirty", lambda one: _with_run_state(one, environment="dirty")
    yield "a run crashed", lambda one: _with_run_state(one, outcome="crashed")
    yield "passed without its objectives", lambda one: structs.replace(one, objectives={})
    if not requirement.simulated:
        yield "passed in a simulated environment", _as_simulated
    if requirement.environment_class:
        yield "passed in another environment class", _as_other_class
    if requirement.runs > 1:
        yield "one run too few", lambda one: structs.replace(one, runs=one.runs[: requirement.runs - 1])
    if requirement.regression and policy.regression is not None:
        yield "twenty times as slow as the previous release, but within its limit", _as_slow


def _as_other_build(result: PastScenario) -> PastScenario:
    """Return the result as if it had tested another commit and other binaries."""
    runs = tuple(structs.replace(run, binaries={"planted-member": "another-digest"}) for run in result.runs)
    return structs.replace(result, subject={"commit": "another-commit"}, runs=runs)


def _as_other_class(result: PastScenario) -> PastScenario:
    """Return the result as if it had run in another environment class."""
    runs = tuple(structs.replace(run, environment_class="/another class/") for run in result.runs)
    return structs.replace(result, environment_class="/another class/", runs=runs)


def _as_simulated(result: PastScenario) -> PastScenario:
    """Return the scenario result as if it had run in a simulated environment."""
    runs = tuple(structs.replace(run, binaries=dict.fromkeys(run.binaries, SIMULATED)) for run in result.runs)
    return structs.replace(result, runs=runs)


def _with_run_state(
    result: PastScenario, *, environment: EnvironmentName = "clean", outcome: OutcomeName = "completed"
) -> PastScenario:
    """Return the result with another environment state or run outcome, but the same verdict.

    A real evaluation would change the verdict too, but here the state alone must close the gate.
    """
    runs = tuple(structs.replace(run, environment=environment, outcome=outcome) for run in result.runs)
    return structs.replace(result, environment=environment, runs=runs)


def _as_slow(result: PastScenario) -> PastScenario:
    """Return a copy of a synthetic result with every objective's recovery time set to 20 s, to imitate a regression."""
    runs = tuple(
        structs.replace(
            run, objectives=tuple(structs.replace(found, lo=20 * SECOND, hi=20 * SECOND) for found in run.objectives)
        )
        for run in result.runs
    )
    return structs.replace(result, runs=runs)


def _bad_overall_histories(policy: Policy, history: SyntheticHistory, *, now: int) -> Iterator[tuple[str, SyntheticHistory]]:
    """Yield the gate self-test's bad histories that concern no single scenario, such as a missing nightly run.

    Each comes with a description.
    """
    empty = structs.replace(history.invocation, announced=())
    yield "an empty history", SyntheticHistory(invocation=empty, current=(), before=())
    yield "no result for this build", SyntheticHistory(invocation=empty, current=(), before=history.before)
    if policy.nightly is not None:
        before = (
            last_due_time(policy.nightly, now=now) or now
        ) - 2 * CLOCK_TOLERANCE.ns  # a later run may count as the nightly
        early = tuple(structs.replace(one, at=before) for one in history.current)
        others = tuple(one for one in history.before if one[1])
        yield (
            "a missing nightly run",
            SyntheticHistory(invocation=structs.replace(history.invocation, at=before), current=early, before=others),
        )


def _invalid_override_cases(policy: Policy, history: SyntheticHistory, *, now: int) -> Iterator[SelfTestCase]:
    """Yield the self-test cases in which an override must not open the gate, such as an expired one."""
    requirement = next(one for one in policy.requirements if one.mode == "blocking")
    scenario = select_scenarios(requirement, history.current)[0]
    failed = _mutate_result(history, scenario, lambda one: _with_measured_time(with_verdict(one, "fail"), 8 * SECOND))
    objective = next(iter(next(one for one in history.current if one.scenario == scenario).objectives))
    valid = _valid_override(scenario, objective, now=now)
    for situation, file in (
        (
            "that accepts less than was measured",
            _overrides_file(structs.replace(valid, accept=Accepted(within=Duration.parse("7s")))),
        ),
        ("expired", _overrides_file(structs.replace(valid, expires=now - SECOND))),
        ("for another commit", _overrides_file(structs.replace(valid, subject={"commit": "another-commit"}))),
        ("for any build", _overrides_file(structs.replace(valid, subject={"version": "planted"}))),
        ("for every objective", _overrides_file(structs.replace(valid, objective="*"))),
        ("approved by its author", _overrides_file(structs.replace(valid, approver="ANN "))),
        ("renewed twice without a second approver", _overrides_file(structs.replace(valid, renewal=2))),
        (
            "renewed twice, with the earlier ones deleted",
            with_renewals(_overrides_file(valid), _deleted_override_snapshots(valid)),
        ),
        ("that was revoked", structs.replace(_overrides_file(valid), revoked={valid.id: "planted"})),
        ("read from a branch that is not protected", structs.replace(_overrides_file(valid), instead="a branch")),
        ("read from the commit under test", structs.replace(_overrides_file(valid), commit=SYNTHETIC_SUBJECT.commit)),
        ("read from a local file", structs.replace(_overrides_file(valid), protected=False)),
    ):
        yield _make_case(f"failed, and an override {situation}", scenario, _decide_on(policy, failed, now=now, overrides=file))
    gone = _mutate_result(history, scenario, lambda one: structs.replace(with_verdict(one, "not-run"), runs=()))
    yield _make_case(
        "not run, with a valid override", scenario, _decide_on(policy, gone, now=now, overrides=_overrides_file(valid))
    )


def _deleted_override_snapshots(override: Override) -> list[OverridesSnapshot]:
    """Return two synthetic earlier versions of the overrides file, which make ``override`` a second renewal.

    Each holds a different override for the same objective.
    """
    gone = (structs.replace(override, reason=reason) for reason in ("first", "second"))
    return [snapshot_overrides(_overrides_file(one)) for one in gone]


def _with_measured_time(result: PastScenario, ns: int) -> PastScenario:
    """Return a copy of a scenario result with every objective's measured recovery time set to ``ns``, over its limit."""
    runs = tuple(
        structs.replace(run, objectives=tuple(structs.replace(found, lo=ns, hi=ns, limit=ns // 2) for found in run.objectives))
        for run in result.runs
    )
    return structs.replace(result, runs=runs)


def _valid_override(scenario: str, objective: str, *, now: int) -> Override:
    """Build a valid synthetic override that accepts up to 9 s for one objective."""
    return Override(
        id="planted",
        subject={"commit": SYNTHETIC_SUBJECT.commit},
        scenario=scenario,
        objective=objective,
        accept=Accepted(within=Duration.parse("9s")),
        reason="planted",
        ticket="planted",
        author="ann",
        approver="bo",
        created=now - _DAY,
        expires=now + _DAY,
    )


def _overrides_file(entry: Override) -> Overrides:
    """Wrap one override in a synthetic overrides file from a protected branch."""
    return Overrides(entries=(entry,), source="planted", commit="another-commit", protected=True)
