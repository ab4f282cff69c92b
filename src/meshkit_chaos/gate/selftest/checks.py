"""The self-test of a gate policy: bad evidence is planted in a synthetic history, and must never open the gate.

The control comes first, because a gate that can never open proves nothing by staying closed. Then each kind of bad evidence and
of invalid override is tried for each blocking requirement.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.records import Records
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.policy.model import Policy, Requirement
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE
from meshkit_chaos.gate.policy.selection import select_scenarios
from meshkit_chaos.gate.selftest import bad_evidence, history
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastInvocation, PastScenario, RecordedScenarios
from meshkit_chaos.scenario.loading import load_scenarios

_SCENARIO: Final = b"""version: 1
indicators:
  planted: {promql: sum(planted), good: "== 1"}
scenarios:
  - id: planted
    title: planted
    steady_state: {for: 2s, indicators: [planted]}
    steps: [{fault: kill, id: dies, target: {count: 1}, hold: 5s}]
    objectives: [{converge: planted, within: %ds}]
"""


class SelfTestCase(Struct, frozen=True, kw_only=True):
    """One kind of bad evidence, and whether it opened the gate. ``scenario`` is empty if it concerns the whole policy."""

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
        return tuple(case for case in self.planted if case.opened)


@dataclass(frozen=True)
class Trial:
    """Everything that one decision of the self-test is based on."""

    policy: Policy
    now: int
    results: Sequence[PastScenario]
    baseline: Sequence[PastScenario]
    nights: Sequence[PastInvocation]
    pruned: Sequence[PastScenario] = ()
    overrides: Overrides = field(default_factory=Overrides)
    records: Records = field(default_factory=Records)

    @classmethod
    def passing(cls, policy: Policy, *, now: int) -> Trial:
        """Return a trial in which the build meets every requirement, apart from those for clusters."""
        passes, nights = history.list_passes(policy, now=now), list(history.list_nightly_invocations(policy, now=now))
        return cls(policy, now, passes, history.list_baseline(policy, passes, now=now), nights)

    def replacing(self, passed: PastScenario, *results: PastScenario) -> Trial:
        return replace(self, results=[*(result for result in self.results if result != passed), *results])

    def decide(self) -> Decision:
        results = (*self.baseline, *self.results)
        invocations = (history.make_invocation(result.invocation, result.at, result.subject) for result in results)
        reader = MemoryHistory((*self.nights, *invocations), results, self.pruned)
        sources = Sources(reader, self.policy, history.SYNTHETIC_SUBJECT, now=self.now, records=self.records)
        return evaluate_gate(sources, self.overrides)


def run_self_test(policy: Policy, *, now: int) -> SelfTestReport:
    """Check that a policy opens on good synthetic evidence and stays closed on bad. This reads no real history."""
    anywhere = tuple(structs.replace(requirement, clusters=()) for requirement in policy.requirements)
    good = Trial.passing(structs.replace(policy, requirements=anywhere), now=now)
    if not (control := good.decide()).open:
        return SelfTestReport(control=control, planted=())
    trials: list[tuple[str, str, Trial]] = []
    for number, requirement in enumerate(one for one in anywhere if one.mode == "blocking"):
        name = select_scenarios(requirement, good.results)[0]
        passed = next(result for result in good.results if result.scenario == name)
        trials += ((situation, name, trial) for situation, trial in _spoil_scenario(good, requirement, passed))
        trials += ((situation, name, trial) for situation, trial in _spoil_overrides(good, passed) if number == 0)
    trials += ((situation, "", trial) for situation, trial in _spoil_history(good, policy))
    decisions = ((situation, name, trial.decide()) for situation, name, trial in trials)
    planted = (
        SelfTestCase(situation=situation, scenario=name, opened=decision.open, sentence=decision.sentence)
        for situation, name, decision in decisions
    )
    return SelfTestReport(control=control, planted=tuple(planted))


def _spoil_scenario(good: Trial, requirement: Requirement, passed: PastScenario) -> Iterator[tuple[str, Trial]]:
    for situation, result in bad_evidence.spoil_pass(requirement, good.policy, passed, good.now):
        yield situation, good.replacing(passed, result)
    # Without git, nothing else shows that a scenario exists.
    if passed.scenario in requirement.scenarios or len(select_scenarios(requirement, good.results)) <= requirement.at_least:
        yield "scheduled, but the result is missing", good.replacing(passed)
    for situation, results in bad_evidence.hide_failure(requirement, good.policy, passed, good.now):
        yield situation, good.replacing(passed, *results)
    yield "failed, and the result was pruned", replace(good, pruned=[bad_evidence.fail_before(passed)])
    on_trunk = bad_evidence.pass_on_trunk(good.policy, passed)
    records = {on_trunk.invocation: _record_limit(passed.scenario, 5), passed.invocation: _record_limit(passed.scenario, 60)}
    raised = replace(good.replacing(passed, on_trunk, passed), records=Records(records.get))
    yield "passed, with a limit that the build raised itself", raised


def _record_limit(scenario: str, seconds: int) -> RecordedScenarios:
    file = load_scenarios(_SCENARIO % seconds, path="planted").value
    assert file is not None
    return RecordedScenarios(file="planted", scenarios={scenario: file.scenarios[0]})


def _spoil_overrides(good: Trial, passed: PastScenario) -> Iterator[tuple[str, Trial]]:
    valid, took = bad_evidence.make_valid_override(passed, good.now), 8 * history.SECOND
    failed = history.with_objectives(history.with_verdict(passed, "fail"), lo=took, hi=took, limit=took // 2)
    for situation, file in bad_evidence.spoil_override(valid, good.now):
        yield f"failed, and an override {situation}", replace(good.replacing(passed, failed), overrides=file)
    not_run = structs.replace(history.with_verdict(passed, "not-run"), runs=())
    yield "not run, with a valid override", replace(good.replacing(passed, not_run), overrides=valid)


def _spoil_history(good: Trial, policy: Policy) -> Iterator[tuple[str, Trial]]:
    """``policy`` is the one that still has its clusters."""
    yield "an empty history", replace(good, results=(), baseline=(), nights=())
    yield "no result for this build", replace(good, results=())
    if good.nights:
        before = good.nights[0].at - 2 * CLOCK_TOLERANCE.ns  # a later run may count as the nightly one
        yield (
            "a missing nightly run",
            replace(good, nights=(), results=[structs.replace(one, at=before) for one in good.results]),
        )
    clusters = {name for requirement in policy.requirements for name in requirement.clusters}
    for missing in dict.fromkeys(one.clusters[0] for one in policy.requirements if one.clusters and one.mode == "blocking"):
        copies = [history.in_cluster(result, name) for name in sorted(clusters - {missing}) for result in good.results]
        yield f"no result from the cluster {missing}", replace(good, policy=policy, results=[*good.results, *copies])
