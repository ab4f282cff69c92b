"""Runs a scenario test, at one or many injection offsets, and compares its verdict with the expected one.

A test runs in virtual time against its simulated behaviour (``world``), or evaluates a recorded run. Members, roles and checks
are simulated, so nothing starts outside this process. The record is written below the given directory.
"""

import signal
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Final

from msgspec import UNSET, structs

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.formatting import format_count, format_duration, format_share
from meshkit_chaos.environments.kinds.simulated.scripted import (
    ScriptedEnvironment,
    effective_lease,
    simulated_description,
)
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.environments.sampling.coordinator import Sampler, unique_probes
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.plan import Plan, fault_steps, make_plan, seeded_injection_offset, without_faults
from meshkit_chaos.run.engine.sampling import FLUSH_IN_VIRTUAL_TIME_S
from meshkit_chaos.run.engine.single_run import RunSetup, run_once
from meshkit_chaos.run.workloads.runner import WorkloadRunner
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import FaultStep, ParallelStep, Repeats, RepeatStep, Scenario, Step
from meshkit_chaos.scenario.testing.model import ExpectedResult, OffsetQuantifier, ScenarioTest, World, WorldWindow
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.evaluation import judge, not_run_verdict
from meshkit_chaos.verdict.journal.events import SignalReceived
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.model import Verdict, VerdictName, worst_verdict
from meshkit_chaos.verdict.repeats.injection_offsets import format_recovery_times, summarize_injections

# The results of a scenario test at injection offsets spread evenly over a simulated system's cycle.
#
# How long a system lacks a leader depends on the point in the lease cycle at which the leader crashes. One run tests only one
# offset, whereas a sweep shows the share of offsets with each verdict.

_OFFSET_COUNT: Final = 20
_SEED_COUNT: Final = 1000  # starting seeds to try; a run may have any
_VERDICT_PHRASES: Final[dict[VerdictName, str]] = {
    "not-run": "does not run",
    "invalid": "is invalid",
    "fail": "fails",
    "inconclusive": "is inconclusive",
    "pass": "passes",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepRun:
    """The verdict at one injection offset, and how it differs from the test's expectation."""

    verdict: Verdict
    differences: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class OffsetSweep:
    """The runs of a scenario test with its fault injected at times spread evenly over a cycle of the simulated system.

    ``cycle`` is the period, such as that of lease renewals. ``runs`` are in order of injection offset.
    """

    cycle: Duration
    runs: tuple[SweepRun, ...]

    def share(self, verdict: VerdictName) -> float:
        """Return the share of injection offsets that led to this verdict."""
        return sum(run.verdict.verdict == verdict for run in self.runs) / len(self.runs)

    def runs_to_find_failure(self) -> int | None:
        """Return how many runs, spread over the cycle, hit a failing injection offset in 95 % of cases.

        Returns None if all offsets fail or none does.
        """
        fails = [run.verdict.verdict == "fail" for run in self.runs]
        if all(fails) or not any(fails):
            return None
        needed = sorted(self._runs_until_failure(seed, fails) for seed in range(_SEED_COUNT))
        return needed[_SEED_COUNT * 95 // 100 - 1]

    def _runs_until_failure(self, first_seed: int, fails: Sequence[bool]) -> int:
        """Count the runs, with consecutive seeds, that it takes until one injects its fault at a failing point of the cycle.

        ``fails`` has a flag for each equal part of the simulated system's cycle.
        """
        offsets = (seeded_injection_offset(self.cycle, seed=first_seed + number).ns for number in count())
        return next(number for number, offset in enumerate(offsets, start=1) if fails[offset * len(fails) // self.cycle.ns])

    def describe(self) -> str:
        """Return a sentence with the share of injection offsets for each verdict, and the recovery times."""
        several = format_count(len(self.runs), "injection offset")
        shares = {verdict: self.share(verdict) for verdict in _VERDICT_PHRASES if self.share(verdict)}
        if len(shares) == 1:
            summary = f"{_VERDICT_PHRASES[next(iter(shares))]} at each of {several}"
        else:
            parts = (
                f"{_VERDICT_PHRASES[verdict]} at {format_share(share)}"
                for verdict, share in shares.items()
                if verdict != "pass"
            )
            summary = f"{', '.join(parts)} of {several}"
        found = summarize_injections([run.verdict for run in self.runs])
        times = format_recovery_times(found.strikes) if found is not None else ""
        return f"{summary} over {format_duration(self.cycle.ns)}" + (f": recovery took {times}" if times else "")


def sweep_offsets(cycle: Duration) -> tuple[Duration, ...]:
    """Return evenly spread delays at which to inject a fault: the midpoints of equal parts of the period ``cycle``."""
    return tuple(Duration(cycle.ns * (2 * number + 1) // (2 * _OFFSET_COUNT)) for number in range(_OFFSET_COUNT))


def describe_sweep_mismatches(
    tested: Verdict, mismatches: Sequence[str], sweep: OffsetSweep, *, wanted: OffsetQuantifier | None
) -> tuple[str, ...]:
    """Return sentences on how a test missed its expectation, taking all injection offsets into account.

    ``mismatches`` are the differences at the tested offset. If ``wanted`` is ``some``, one offset with the expected result is
    enough.
    """
    unexpected = [run for run in sweep.runs if run.differences]
    if wanted == "some":
        return tuple(mismatches) if mismatches and len(unexpected) == len(sweep.runs) else ()
    if mismatches or not unexpected:
        return tuple(mismatches)
    elsewhere = worst_verdict(run.verdict.verdict for run in unexpected)
    return (
        f"{_VERDICT_PHRASES[tested.verdict]} at the tested injection offset, {_VERDICT_PHRASES[elsewhere]} at others",
        next(run.differences[0] for run in unexpected if run.verdict.verdict == elsewhere),
    )


_RUN: Final = "01TEST00000000000000000000"
_SEED: Final = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class ScenarioTestResult:
    """The result of one test of one scenario.

    ``differences`` has a sentence for each deviation from the expected result. ``sweep`` holds the results at other injection
    offsets, if the simulated system has a lease cycle.
    """

    test: ScenarioTest
    scenario: str
    verdict: Verdict
    differences: tuple[str, ...]
    sweep: OffsetSweep | None = None

    @property
    def ok(self) -> bool:
        """Whether the test had the expected result."""
        return not self.differences

    @property
    def verdicts(self) -> tuple[Verdict, ...]:
        """The verdicts of this test at all fault injection times that were tried, starting with the test's own."""
        return (self.verdict, *(run.verdict for run in self.sweep.runs)) if self.sweep is not None else (self.verdict,)


@dataclass(frozen=True, slots=True, kw_only=True)
class UntestedObjective:
    """An objective that counts towards the verdict, but that no test has shown to be able to fail."""

    scenario: str
    objective: str


def run_scenario_test(
    test: ScenarioTest, scenario: Scenario, description: EnvironmentDescription, *, folder: Path, base: Path
) -> ScenarioTestResult:
    """Run one test of a scenario, and compare the verdict with the expected one.

    The record is written to ``folder``, which must be new. Paths of recorded runs are relative to ``base``. Raises
    JournalDamaged if a recorded run cannot be read at all.
    """
    if test.record is not None:
        verdict = judge(read_record(base / test.record), scenario=scenario)
    else:
        verdict = simulate_scenario(scenario, test.world, description, folder=folder)
    mismatches = tuple(describe_mismatches(test.expected, verdict))
    lease = effective_lease(test.world, description) if test.record is None and fault_steps(scenario.steps) else None
    if lease is None:
        return ScenarioTestResult(test=test, scenario=scenario.id, verdict=verdict, differences=mismatches)
    sweep = _sweep_offsets(test, scenario, description, cycle=lease.renewed, folder=folder)
    all_mismatches = describe_sweep_mismatches(verdict, mismatches, sweep, wanted=test.expected.moments)
    return ScenarioTestResult(test=test, scenario=scenario.id, verdict=verdict, differences=all_mismatches, sweep=sweep)


def _sweep_offsets(
    test: ScenarioTest, scenario: Scenario, description: EnvironmentDescription, *, cycle: Duration, folder: Path
) -> OffsetSweep:
    """Repeat a scenario test with its fault injected at times spread evenly over the simulated system's ``cycle``.

    Each run is recorded next to ``folder``.
    """
    with_window = structs.replace(scenario, spread=cycle)
    runs = []
    for number, offset in enumerate(sweep_offsets(cycle), start=1):
        run_folder = folder.with_name(f"{folder.name}-{number}")
        verdict = simulate_scenario(with_window, test.world, description, folder=run_folder, moment=offset)
        runs.append(SweepRun(verdict=verdict, differences=tuple(describe_mismatches(test.expected, verdict))))
    return OffsetSweep(cycle=cycle, runs=tuple(runs))


def simulate_scenario(
    scenario: Scenario,
    world: World,
    description: EnvironmentDescription,
    *,
    folder: Path,
    moment: Duration | None = None,
    control: bool = False,
) -> Verdict:
    """Run a scenario once in virtual time against a simulated behaviour, and return its verdict.

    ``moment`` is the injection offset, which by default follows from the scenario's ``spread``. ``control`` omits the faults.
    """
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop)
    mesh = simulated_description(description)
    environment = ScriptedEnvironment(
        mesh, adapt_world_to_roles(world, scenario), clock, marker=_RUN, probes=unique_probes(scenario.indicators)
    )
    once = structs.replace(scenario, repeats=Repeats(), steps=tuple(map(_without_nodes, scenario.steps)))
    try:
        plan = make_plan(once, mesh, environment.capabilities(), seed=_SEED, moment=moment)
    except CannotRun as error:
        loop.close()
        return not_run_verdict(once, run=_RUN, reason=error.message, subject={})
    plan = without_faults(plan) if control else plan
    run_in_virtual_time(loop, _run_and_close(_build_run_setup(plan, environment, clock, folder), environment, clock))
    record = read_record(folder)
    for _, received in record.of(SignalReceived):  # meant for the command; simulations send no signals
        signal.raise_signal(signal.Signals[received.signal])
    return judge(record)


def _without_nodes(step: Step) -> Step:
    """Adapt a step to the simulation, which has no nodes: a drain stops its targets, and a placement matches one member."""
    match step:
        case ParallelStep():
            return structs.replace(step, branches=tuple(tuple(map(_without_nodes, branch)) for branch in step.branches))
        case RepeatStep():
            return structs.replace(step, steps=tuple(map(_without_nodes, step.steps)))
        case FaultStep(target=target):
            if target.placement:
                target = structs.replace(target, node=UNSET, zone=UNSET, labels=UNSET, share=None, count=target.count or 1)
            is_drain = step.fault in CATALOGUE and CATALOGUE[step.fault].drains
            return structs.replace(step, fault="stop" if is_drain else step.fault, target=target)
        case _:
            return step


def adapt_world_to_roles(world: World, scenario: Scenario) -> World:
    """Adapt a test's simulated system behaviour (``world``) to a scenario whose faults target only custom roles.

    Its ``leader back after`` setting then also becomes an outage of that length. Such a system has several leaders, or other
    leaders than the simulation's built-in one. The faults might miss the built-in leader, and the setting would then have no
    effect.
    """
    has_election = world.election is not None or not world.elects or world.lease is not None
    roles = {step.target.role for step in fault_steps(scenario.steps)}
    if not has_election or not roles or not roles <= set(world.roles):
        return world
    lost = WorldWindow(lasting=(world.election or Duration(0)) if world.elects else None, leased=world.lease is not None)
    return structs.replace(world, out_of_order=(*world.out_of_order, lost))


async def _run_and_close(request: RunSetup, environment: ScriptedEnvironment, clock: VirtualClock) -> None:
    try:
        await run_once(request, clock)
    finally:
        await environment.close()


def _build_run_setup(plan: Plan, environment: ScriptedEnvironment, clock: VirtualClock, folder: Path) -> RunSetup:
    metrics = plan.environment.metrics
    workloads = WorkloadRunner(plan, environment, clock, run=_RUN)
    return RunSetup(
        run=_RUN,
        workloads=workloads,
        plan=plan,
        folder=folder,
        environment=environment,
        deployed=True,
        environment_id=plan.environment.name,
        environment_folder="environment",
        environment_class="staged",
        subject={},
        repeat=1,
        make_sampler=lambda: Sampler(
            indicators=plan.scenario.indicators,
            members=plan.capabilities.members,
            targets=environment.scrape_targets(),
            every=plan.round_every,
            timeout=metrics.timeout if metrics else plan.round_every,
            check=environment.check,
            check_for=environment.check_for,
            measure_workload=workloads.measure,
            clock=clock,
            client=environment.client(),
        ),
        readers=(environment.on_event,),
        watched=False,
        flush_every_s=FLUSH_IN_VIRTUAL_TIME_S,
    )


def describe_mismatches(expected: ExpectedResult, verdict: Verdict) -> Iterator[str]:
    """Yield a sentence for each way in which a verdict differs from the test's expectation."""
    found = {finding.id: finding for finding in verdict.findings if finding.about == "objective"}
    if expected.verdict is not None and verdict.verdict != expected.verdict:
        yield f"expected {expected.verdict}, got {verdict.verdict}: {deciding_sentence(verdict)}"
    for facet in ("environment", "outcome"):
        wanted, got = getattr(expected, facet), getattr(verdict, facet)
        if wanted is not None and wanted != got:
            yield f"expected {facet} {wanted}, got {got}"
    expected_verdicts = {**dict.fromkeys(expected.blamed, expected.verdict), **expected.objectives}
    for name, wanted in expected_verdicts.items():
        if name not in found:
            yield f"expected {name} to be {wanted}, but it was not evaluated"
        elif found[name].verdict != wanted:
            yield f"expected {name} to be {wanted}, got {found[name].verdict}: {found[name].sentence}"
    if expected.says is not None and not any(_contains_phrase(finding.sentence, expected.says) for finding in verdict.findings):
        yield f"no finding contains {expected.says!r}; the deciding finding is: {deciding_sentence(verdict)}"


def _contains_phrase(sentence: str, phrase: str) -> bool:
    """Return whether the sentence contains the phrase, treating "did not bite" in it as "did not take effect".

    Existing tests may use that wording in ``says``.
    """
    return phrase.replace("did not bite", "did not take effect") in sentence


def deciding_sentence(verdict: Verdict) -> str:
    """Return the sentence of the finding that decided the verdict, or of the first objective if all passed."""
    counted = [finding for finding in verdict.findings if not finding.informational]
    decisive = [finding for finding in counted if finding.verdict == verdict.verdict]
    objectives = [finding for finding in decisive if finding.about == "objective"]
    return next((finding.sentence for finding in (*objectives, *decisive, *counted)), "nothing was evaluated")


def find_untested_objectives(
    scenarios: Iterable[Scenario], results: Sequence[ScenarioTestResult]
) -> tuple[UntestedObjective, ...]:
    """Return the objectives that count towards a verdict, but that no successful test has made fail.

    An invariant that several scenarios share needs to fail in only one of them.
    """
    failed = {
        (result.scenario, finding.id)
        for result in results
        if result.ok
        for verdict in result.verdicts
        for finding in verdict.findings
        if finding.about == "objective" and finding.verdict == "fail"
    }
    pairs = [(scenario.id, objective) for scenario in scenarios for objective in scenario.objectives]
    shared = {objective for name, objective in pairs if objective.type.invariant and (name, objective.id) in failed}
    return tuple(
        UntestedObjective(scenario=name, objective=objective.id)
        for name, objective in pairs
        if not objective.informational and (name, objective.id) not in failed and objective not in shared
    )
