"""Self-test cases in which a failure is hidden by retrying, invalidating, pruning, renaming or relabelling."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.answer import answer
from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.gate.mending import STRIKES
from meshkit_chaos.gate.overrides import Overrides
from meshkit_chaos.gate.planted_world import SECOND, SUBJECT, PlantedWorld, with_verdict
from meshkit_chaos.gate.policy import Policy, Requirement
from meshkit_chaos.gate.standing import Committed, Forms
from meshkit_chaos.history.model import PastInvocation, PastScenario, Recorded
from meshkit_chaos.journal.binaries import BinaryFacts
from meshkit_chaos.scenario.load import load_scenarios
from meshkit_chaos.scenario.model import Scenario

_DAY: Final = 86_400 * SECOND
_BINARY: Final = BinaryFacts(
    path="planted", digest="planted-digest", size=1, format="elf", binary_class="native", name="planted"
)
_FORM: Final = b"""version: 1
indicators:
  planted: {promql: sum(planted), good: "== 1"}
scenarios:
  - id: planted
    title: planted
    steady_state: {for: 2s, indicators: [planted]}
    steps: [{fault: kill, id: dies, target: {count: 1}, hold: 5s}]
    objectives: [{converge: planted, within: 5s}]
"""


def evasions(
    requirement: Requirement, policy: Policy, world: PlantedWorld, scenario: str, *, now: int
) -> Iterator[tuple[str, PlantedWorld]]:
    """Yield a description and a synthetic history for each way to hide a failure, none of which may open the gate."""
    passed = next(one for one in world.current if one.scenario == scenario)
    failed = with_verdict(structs.replace(passed, invocation="planted-earlier", at=passed.at - SECOND), "fail")
    yield "failed first, then passed on a retry", _with(world, failed)
    yield "failed, and was marked invalid by one person", _with(world, _set_aside(failed))
    yield "failed, and the result was pruned", replace(world, pruned=(failed,))
    spelt = structs.replace(failed, subject={**failed.subject, "commit": SUBJECT.commit.upper()})
    yield "failed under another spelling of the commit", _with(world, spelt)
    renamed = _built(structs.replace(failed, subject={"commit": "another-commit"}))
    built = tuple(_built(one) if one.scenario == scenario else one for one in world.current)
    yield "failed with the same binaries under another commit", _with(replace(world, current=built), renamed)
    if scenario not in requirement.scenarios and (requirement.tags or requirement.modules or requirement.severity):
        yield "failed, and was relabelled so that no requirement selects it", _relabelled(policy, world, passed)
    if requirement.failures is None and len(passed.runs) < STRIKES:
        night = structs.replace(failed, invocation="planted-night", at=now - _DAY, subject={"commit": "another-commit"})
        lucky = tuple(_spread(one) if one.scenario == scenario else one for one in world.current)
        yield (
            "passed, but failed at other injection offsets the night before",
            _with(replace(world, current=lucky), _spread(night)),
        )
    if requirement.failures is not None:
        nights = range(1, min(requirement.failures.at_most + 2, requirement.failures.nights))
        others = structs.replace(failed, subject={"commit": "another-commit"})
        often = [structs.replace(others, invocation=f"planted-{night}", at=now - night * _DAY) for night in nights]
        if len(often) > requirement.failures.at_most:
            yield "passed, but failed in too many recent nightly runs", _with(world, *often)


def _with(world: PlantedWorld, *results: PastScenario) -> PlantedWorld:
    """Return the synthetic history with additional earlier results, each in its own invocation."""
    more = ((_invocation(world, one), (one,)) for one in results)
    return replace(world, before=(*world.before, *more))


def _invocation(world: PlantedWorld, one: PastScenario) -> PastInvocation:
    """Build a synthetic invocation that contains only this result."""
    return structs.replace(
        world.invocation, invocation=one.invocation, at=one.at, subject=one.subject, announced=(one.scenario,)
    )


def _set_aside(one: PastScenario) -> PastScenario:
    """Return the result with all its runs marked as invalid."""
    return structs.replace(one, runs=tuple(structs.replace(run, invalidated="planted") for run in one.runs))


def _spread(one: PastScenario) -> PastScenario:
    """Return the result with its runs' injection offsets spread over a window."""
    runs = (structs.replace(run, moment=run.number * SECOND, spread=len(one.runs) * SECOND) for run in one.runs)
    return structs.replace(one, runs=tuple(runs))


def _built(one: PastScenario) -> PastScenario:
    """Return the result with the same synthetic executable deployed in each run."""
    return structs.replace(one, runs=tuple(structs.replace(run, executables=(_BINARY,)) for run in one.runs))


def _relabelled(policy: Policy, world: PlantedWorld, passed: PastScenario) -> PlantedWorld:
    """Return a history in which the scenario failed and lost the labels that it has on the protected branch."""
    bare = structs.replace(with_verdict(passed, "fail"), tags=(), modules=(), severity="low")
    current = tuple(bare if one.scenario == passed.scenario else one for one in world.current)
    branch = (*policy.trunks, "main")[0]
    stands = structs.replace(
        passed, invocation="planted-before", at=passed.at - SECOND, subject={"commit": "another-commit", "branch": branch}
    )
    return _with(replace(world, current=current), stands)


def eased_decision(policy: Policy, world: PlantedWorld, scenario: str, *, now: int) -> Decision:
    """Return the gate's decision on a build that passed with a 60 s limit, where the protected branch has 5 s."""
    stands, ran = _form(b"5s"), _form(b"60s")
    forms = Forms(
        recorded=lambda _: Recorded(file="planted", scenarios={scenario: ran}),
        committed=lambda _file, name, _branch: Committed(where="on main", scenario=stands) if name == scenario else None,
    )
    return answer(world.history(), policy, SUBJECT, now, Overrides(), forms=forms)


def _form(within: bytes) -> Scenario:
    """Load the synthetic scenario with ``within`` as its time limit."""
    value = load_scenarios(_FORM.replace(b"within: 5s", b"within: " + within), path="planted").value
    assert value is not None, "the planted scenario is one"
    return value.scenarios[0]
