"""Self-test cases in which a failure is hidden by retrying, invalidating, pruning, renaming or relabelling."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.decision.recent_failures import REQUIRED_PASSES
from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.records import Records
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.policy.model import Policy, Requirement
from meshkit_chaos.gate.selftest.history import SECOND, SYNTHETIC_SUBJECT, SyntheticHistory, with_verdict
from meshkit_chaos.history.model import PastInvocation, PastScenario, RecordedScenarios
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.verdict.journal.executables import BinaryFacts

_DAY: Final = 86_400 * SECOND
_BINARY: Final = BinaryFacts(
    path="planted", digest="planted-digest", size=1, format="elf", binary_class="native", name="planted"
)
_SCENARIO_YAML: Final = b"""version: 1
indicators:
  planted: {promql: sum(planted), good: "== 1"}
scenarios:
  - id: planted
    title: planted
    steady_state: {for: 2s, indicators: [planted]}
    steps: [{fault: kill, id: dies, target: {count: 1}, hold: 5s}]
    objectives: [{converge: planted, within: 5s}]
"""


def generate_evasions(
    requirement: Requirement, policy: Policy, history: SyntheticHistory, scenario: str, *, now: int
) -> Iterator[tuple[str, SyntheticHistory]]:
    """Yield synthetic histories in which a failure is hidden, for example by a retry, by pruning or by relabelling.

    Each comes with a description. The gate's self-test checks that none of them opens the gate.
    """
    passed = next(one for one in history.current if one.scenario == scenario)
    failed = with_verdict(structs.replace(passed, invocation="planted-earlier", at=passed.at - SECOND), "fail")
    yield "failed first, then passed on a retry", _with_earlier_results(history, failed)
    yield "failed, and was marked invalid by one person", _with_earlier_results(history, _as_invalidated(failed))
    yield "failed, and the result was pruned", replace(history, pruned=(failed,))
    spelt = structs.replace(failed, subject={**failed.subject, "commit": SYNTHETIC_SUBJECT.commit.upper()})
    yield "failed under another spelling of the commit", _with_earlier_results(history, spelt)
    renamed = _with_declared_binary(structs.replace(failed, subject={"commit": "another-commit"}))
    built = tuple(_with_declared_binary(one) if one.scenario == scenario else one for one in history.current)
    yield "failed with the same binaries under another commit", _with_earlier_results(replace(history, current=built), renamed)
    if scenario not in requirement.scenarios and (requirement.tags or requirement.modules or requirement.severity):
        yield "failed, and was relabelled so that no requirement selects it", _with_relabelled_failure(policy, history, passed)
    if requirement.failures is None and len(passed.runs) < REQUIRED_PASSES:
        night = structs.replace(failed, invocation="planted-night", at=now - _DAY, subject={"commit": "another-commit"})
        lucky = tuple(_with_spread_offsets(one) if one.scenario == scenario else one for one in history.current)
        yield (
            "passed, but failed at other injection offsets the night before",
            _with_earlier_results(replace(history, current=lucky), _with_spread_offsets(night)),
        )
    if requirement.failures is not None:
        nights = range(1, min(requirement.failures.at_most + 2, requirement.failures.nights))
        others = structs.replace(failed, subject={"commit": "another-commit"})
        often = [structs.replace(others, invocation=f"planted-{night}", at=now - night * _DAY) for night in nights]
        if len(often) > requirement.failures.at_most:
            yield "passed, but failed in too many recent nightly runs", _with_earlier_results(history, *often)


def _with_earlier_results(history: SyntheticHistory, *results: PastScenario) -> SyntheticHistory:
    """Return the synthetic history with additional earlier results, each in its own invocation."""
    added = ((_invocation_for(history, one), (one,)) for one in results)
    return replace(history, before=(*history.before, *added))


def _invocation_for(history: SyntheticHistory, result: PastScenario) -> PastInvocation:
    """Build a synthetic invocation that contains only this result."""
    return structs.replace(
        history.invocation, invocation=result.invocation, at=result.at, subject=result.subject, announced=(result.scenario,)
    )


def _as_invalidated(result: PastScenario) -> PastScenario:
    """Return the result with all its runs marked as invalid."""
    return structs.replace(result, runs=tuple(structs.replace(run, invalidated="planted") for run in result.runs))


def _with_spread_offsets(result: PastScenario) -> PastScenario:
    """Return a synthetic result whose runs injected their faults at different times, one second apart."""
    runs = (structs.replace(run, moment=run.number * SECOND, spread=len(result.runs) * SECOND) for run in result.runs)
    return structs.replace(result, runs=tuple(runs))


def _with_declared_binary(result: PastScenario) -> PastScenario:
    """Return a copy of a self-test result in which every run deployed the same made-up binary."""
    return structs.replace(result, runs=tuple(structs.replace(run, executables=(_BINARY,)) for run in result.runs))


def _with_relabelled_failure(policy: Policy, history: SyntheticHistory, passed: PastScenario) -> SyntheticHistory:
    """Return a synthetic history in which the build failed a scenario and removed its tags, modules and severity.

    The protected branch still has those labels, so the gate must still require the scenario.
    """
    bare = structs.replace(with_verdict(passed, "fail"), tags=(), modules=(), severity="low")
    current = tuple(bare if one.scenario == passed.scenario else one for one in history.current)
    branch = (*policy.trunks, "main")[0]
    on_trunk = structs.replace(
        passed, invocation="planted-before", at=passed.at - SECOND, subject={"commit": "another-commit", "branch": branch}
    )
    return _with_earlier_results(replace(history, current=current), on_trunk)


def decide_with_raised_limit(policy: Policy, history: SyntheticHistory, scenario: str, *, now: int) -> Decision:
    """Return the gate's decision on a build that passed with a 60 s limit, where the protected branch has 5 s."""
    required, ran = _scenario_with_limit(b"5s"), _scenario_with_limit(b"60s")
    passed = next(one for one in history.current if one.scenario == scenario)
    labels = {"commit": "another-commit", "branch": (*policy.trunks, "main")[0]}
    on_trunk = structs.replace(passed, invocation="planted-before", at=passed.at - SECOND, subject=labels)
    records = Records(
        lambda name: RecordedScenarios(file="planted", scenarios={scenario: required if name == on_trunk.invocation else ran})
    )
    reader = _with_earlier_results(history, on_trunk).history()
    return evaluate_gate(Sources(reader, policy, SYNTHETIC_SUBJECT, now=now, records=records), Overrides())


def _scenario_with_limit(within: bytes) -> Scenario:
    """Load the made-up scenario of the gate's self-test, with ``within`` as its recovery time limit."""
    value = load_scenarios(_SCENARIO_YAML.replace(b"within: 5s", b"within: " + within), path="planted").value
    assert value is not None, "the planted scenario is one"
    return value.scenarios[0]
