"""The self-test of a gate policy: bad evidence is planted in a synthetic history, and must never open the gate.

The control comes first, because a gate that can never open proves nothing by staying closed. Then each kind of bad evidence and
of invalid override is tried for each blocking requirement.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.decide import decide
from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.gate.evidence import SLACK, gather
from meshkit_chaos.gate.overrides import Accepted, Override, Overrides
from meshkit_chaos.gate.planted_evasions import eased_decision, evasions
from meshkit_chaos.gate.planted_world import SECOND, SUBJECT, PlantedWorld, opening_world, with_verdict
from meshkit_chaos.gate.policy import Policy, Requirement
from meshkit_chaos.gate.renewals import State, state_of, with_renewals
from meshkit_chaos.gate.schedule import expected
from meshkit_chaos.gate.selecting import selected
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.journal.binaries import SIMULATED
from meshkit_chaos.judge.verdict import EnvironmentName, OutcomeName
from meshkit_chaos.slo import Duration

_DAY: Final = 86_400 * SECOND


class Planted(Struct, frozen=True, kw_only=True):
    """One planted situation and the gate's decision on it. ``scenario`` is empty if it concerns the whole policy."""

    situation: str
    scenario: str
    opened: bool
    sentence: str


class SelfTest(Struct, frozen=True, kw_only=True):
    """The outcome of a policy's self-test. ``control`` is the decision on the history without any bad evidence."""

    control: Decision
    planted: tuple[Planted, ...]

    @property
    def opened(self) -> tuple[Planted, ...]:
        """The planted situations that wrongly opened the gate."""
        return tuple(one for one in self.planted if one.opened)


Change = Callable[[PastScenario], PastScenario | None]


def self_test(policy: Policy, *, now: int) -> SelfTest:
    """Check that a policy opens on good synthetic evidence and stays closed on bad. Reads no real history."""
    anywhere = tuple(structs.replace(one, clusters=()) for one in policy.requirements)
    tried = _in_one_cluster(structs.replace(policy, requirements=anywhere), now=now)
    if not tried.control.open:
        return tried
    return structs.replace(tried, planted=(*tried.planted, *_without_a_cluster(policy, now=now)))


def _without_a_cluster(policy: Policy, *, now: int) -> Iterator[Planted]:
    """Yield the self-test cases in which everything passed in all required clusters but one."""
    every = {name for one in policy.requirements for name in one.clusters}
    for silent in dict.fromkeys(one.clusters[0] for one in policy.requirements if one.clusters and one.mode == "blocking"):
        world = opening_world(policy, now=now).also_in(sorted(every - {silent}))
        yield _planted(f"no result from the cluster {silent}", "", _decision(policy, world, now=now))


def _in_one_cluster(policy: Policy, *, now: int) -> SelfTest:
    """Run the control and all self-test cases that do not involve clusters."""
    world = opening_world(policy, now=now)
    control = _decision(policy, world, now=now)
    if not control.open:
        return SelfTest(control=control, planted=())
    eased = ((scenario, eased_decision(policy, world, scenario, now=now)) for scenario in _blocking(policy, world))
    planted = [
        _planted(situation, scenario, _decision(policy, changed, now=now))
        for requirement in policy.requirements
        if requirement.mode == "blocking"
        for scenario in selected(requirement, world.current)[:1]
        for situation, changed in _situations(requirement, policy, world, scenario, now=now)
    ]
    planted += [
        _planted(situation, "", _decision(policy, changed, now=now)) for situation, changed in _wholes(policy, world, now=now)
    ]
    planted += [_planted("passed, with a limit that the build raised itself", *one) for one in eased]
    planted += list(_with_overrides(policy, world, now=now))
    return SelfTest(control=control, planted=tuple(planted))


def _blocking(policy: Policy, world: PlantedWorld) -> tuple[str, ...]:
    """Return one scenario from each blocking requirement."""
    requirements = (one for one in policy.requirements if one.mode == "blocking")
    return tuple(dict.fromkeys(name for one in requirements for name in selected(one, world.current)[:1]))


def _decision(policy: Policy, world: PlantedWorld, *, now: int, overrides: Overrides | None = None) -> Decision:
    """Return the gate's decision on a synthetic history."""
    evidence = gather(world.history(), policy, SUBJECT, now=now)
    return decide(policy, evidence, subject=SUBJECT, now=now, overrides=overrides)


def _planted(situation: str, scenario: str, decision: Decision) -> Planted:
    """Record the gate's decision on one planted situation."""
    return Planted(situation=situation, scenario=scenario, opened=decision.open, sentence=decision.sentence)


def _situations(
    requirement: Requirement, policy: Policy, world: PlantedWorld, scenario: str, *, now: int
) -> Iterator[tuple[str, PlantedWorld]]:
    """Yield a description and a synthetic history for each way in which one scenario's evidence can be bad."""
    for situation, change in _changes(requirement, policy, now=now):
        yield situation, _changed(world, scenario, change)
    announced = structs.replace(
        world.invocation, announced=tuple(name for name in world.invocation.announced if name != scenario)
    )
    if scenario in requirement.scenarios or len(selected(requirement, world.current)) <= requirement.at_least:
        nowhere = _changed(world, scenario, lambda _: None)
        before = tuple((one, tuple(r for r in results if r.scenario != scenario)) for one, results in world.before)
        yield "never scheduled, never run", PlantedWorld(invocation=announced, current=nowhere.current, before=before)
    yield from evasions(requirement, policy, world, scenario, now=now)


def _changed(world: PlantedWorld, scenario: str, change: Change) -> PlantedWorld:
    """Return the history with ``change`` applied to the build's result of a scenario. None removes the result."""
    current = (change(one) if one.scenario == scenario else one for one in world.current)
    kept = tuple(one for one in current if one is not None)
    return PlantedWorld(invocation=world.invocation, current=kept, before=world.before)


def _changes(requirement: Requirement, policy: Policy, *, now: int) -> Iterator[tuple[str, Change]]:
    """Yield a description and a mutation for each way in which one result can be bad."""
    yield "failed", lambda one: with_verdict(one, "fail")
    yield "inconclusive", lambda one: with_verdict(one, "inconclusive")
    yield "invalid", lambda one: with_verdict(one, "invalid")
    yield "refused", lambda one: with_verdict(structs.replace(one, runs=()), "not-run")
    yield "scheduled, but no run left a journal", lambda one: with_verdict(structs.replace(one, runs=()), "inconclusive")
    yield "scheduled, but the result is missing", lambda _: None
    yield "stale", lambda one: structs.replace(one, at=now - requirement.fresh.ns - SECOND)
    yield "dated in the future", lambda one: structs.replace(one, at=now + _DAY)
    yield "passed for another build", _of_another
    yield "environment left dirty", lambda one: _state(one, environment="dirty")
    yield "a run crashed", lambda one: _state(one, outcome="crashed")
    yield "passed without its objectives", lambda one: structs.replace(one, objectives={})
    if not requirement.simulated:
        yield "passed in a simulated environment", _simulated
    if requirement.environment_class:
        yield "passed in another environment class", _elsewhere
    if requirement.runs > 1:
        yield "one run too few", lambda one: structs.replace(one, runs=one.runs[: requirement.runs - 1])
    if requirement.regression and policy.regression is not None:
        yield "twenty times as slow as the previous release, but within its limit", _slow


def _of_another(one: PastScenario) -> PastScenario:
    """Return the result as if it had tested another commit and other binaries."""
    runs = tuple(structs.replace(run, binaries={"planted-member": "another-digest"}) for run in one.runs)
    return structs.replace(one, subject={"commit": "another-commit"}, runs=runs)


def _elsewhere(one: PastScenario) -> PastScenario:
    """Return the result as if it had run in another environment class."""
    runs = tuple(structs.replace(run, environment_class="/another class/") for run in one.runs)
    return structs.replace(one, environment_class="/another class/", runs=runs)


def _simulated(one: PastScenario) -> PastScenario:
    runs = tuple(structs.replace(run, binaries=dict.fromkeys(run.binaries, SIMULATED)) for run in one.runs)
    return structs.replace(one, runs=runs)


def _state(one: PastScenario, *, environment: EnvironmentName = "clean", outcome: OutcomeName = "completed") -> PastScenario:
    """Return the result with another environment state or run outcome, but the same verdict.

    A real evaluation would change the verdict too, but here the state alone must close the gate.
    """
    runs = tuple(structs.replace(run, environment=environment, outcome=outcome) for run in one.runs)
    return structs.replace(one, environment=environment, runs=runs)


def _slow(one: PastScenario) -> PastScenario:
    """Return the result with every objective's time set to 20 s."""
    runs = tuple(
        structs.replace(
            run, objectives=tuple(structs.replace(found, lo=20 * SECOND, hi=20 * SECOND) for found in run.objectives)
        )
        for run in one.runs
    )
    return structs.replace(one, runs=runs)


def _wholes(policy: Policy, world: PlantedWorld, *, now: int) -> Iterator[tuple[str, PlantedWorld]]:
    """Yield the bad histories that concern no single scenario, such as an empty history or a missing nightly run."""
    empty = structs.replace(world.invocation, announced=())
    yield "an empty history", PlantedWorld(invocation=empty, current=(), before=())
    yield "no result for this build", PlantedWorld(invocation=empty, current=(), before=world.before)
    if policy.nightly is not None:
        before = (expected(policy.nightly, now=now) or now) - 2 * SLACK.ns  # a later run may count as the nightly
        early = tuple(structs.replace(one, at=before) for one in world.current)
        others = tuple(one for one in world.before if one[1])
        yield (
            "a missing nightly run",
            PlantedWorld(invocation=structs.replace(world.invocation, at=before), current=early, before=others),
        )


def _with_overrides(policy: Policy, world: PlantedWorld, *, now: int) -> Iterator[Planted]:
    """Yield the self-test cases in which an override must not open the gate, such as an expired one."""
    requirement = next(one for one in policy.requirements if one.mode == "blocking")
    scenario = selected(requirement, world.current)[0]
    failed = _changed(world, scenario, lambda one: _took(with_verdict(one, "fail"), 8 * SECOND))
    objective = next(iter(next(one for one in world.current if one.scenario == scenario).objectives))
    fair = _fair(scenario, objective, now=now)
    for situation, file in (
        ("that accepts less than was measured", _file(structs.replace(fair, accept=Accepted(within=Duration.parse("7s"))))),
        ("expired", _file(structs.replace(fair, expires=now - SECOND))),
        ("for another commit", _file(structs.replace(fair, subject={"commit": "another-commit"}))),
        ("for any build", _file(structs.replace(fair, subject={"version": "planted"}))),
        ("for every objective", _file(structs.replace(fair, objective="*"))),
        ("approved by its author", _file(structs.replace(fair, approver="ANN "))),
        ("renewed twice without a second approver", _file(structs.replace(fair, renewal=2))),
        ("renewed twice, with the earlier ones deleted", with_renewals(_file(fair), _deleted(fair))),
        ("that was revoked", structs.replace(_file(fair), revoked={fair.id: "planted"})),
        ("read from a branch that is not protected", structs.replace(_file(fair), instead="a branch")),
        ("read from the commit under test", structs.replace(_file(fair), commit=SUBJECT.commit)),
        ("read from a local file", structs.replace(_file(fair), protected=False)),
    ):
        yield _planted(f"failed, and an override {situation}", scenario, _decision(policy, failed, now=now, overrides=file))
    gone = _changed(world, scenario, lambda one: structs.replace(with_verdict(one, "not-run"), runs=()))
    yield _planted("not run, with a valid override", scenario, _decision(policy, gone, now=now, overrides=_file(fair)))


def _deleted(fair: Override) -> list[State]:
    """Return two earlier versions of the overrides file, each with a different override for the same objective."""
    gone = (structs.replace(fair, reason=reason) for reason in ("first", "second"))
    return [state_of(_file(one)) for one in gone]


def _took(one: PastScenario, ns: int) -> PastScenario:
    """Return the result with every objective's time set to ``ns``."""
    runs = tuple(
        structs.replace(run, objectives=tuple(structs.replace(found, lo=ns, hi=ns) for found in run.objectives))
        for run in one.runs
    )
    return structs.replace(one, runs=runs)


def _fair(scenario: str, objective: str, *, now: int) -> Override:
    """Build a valid synthetic override that accepts up to 9 s for one objective."""
    return Override(
        id="planted",
        subject={"commit": SUBJECT.commit},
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


def _file(entry: Override) -> Overrides:
    """Wrap one override in a synthetic overrides file from a protected branch."""
    return Overrides(entries=(entry,), source="planted", commit="another-commit", protected=True)
