"""Tests that repeat plans are exact and bounded, and never pass without enough passing runs."""

from dataclasses import dataclass, field
from itertools import product

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.verdict.evaluation import judge, not_run_verdict
from meshkit_chaos.verdict.model import EnvironmentName, Finding, Verdict, VerdictName, exit_code
from meshkit_chaos.verdict.repeats.invocation import build_invocation_verdict
from meshkit_chaos.verdict.repeats.scenario import (
    any_failure_probability,
    combine_runs,
    decide_repeats,
    decide_scenario,
    describe_sensitivity,
    failure_probability,
)
from tests.support.verdict.synthetic_run import SyntheticRun

PLANS = [Repeats(up_to=n, fail_at=k) for n in range(1, 8) for k in range(1, n + 1)]


@pytest.mark.parametrize("plan", PLANS, ids=str)
def test_every_full_sequence_is_decided_and_by_the_counts(plan: Repeats) -> None:
    """After n counted runs, every plan is decided: it fails with k failures, and passes with fewer."""
    for runs in product(("pass", "fail"), repeat=plan.up_to):
        decision = decide_repeats(plan, runs)
        failures = runs.count("fail")
        assert decision.state == "decided"
        assert decision.verdict == ("fail" if failures >= plan.fail_at else "pass")
        assert decision.flaky == (decision.verdict == "pass" and failures > 0)


def _counted(plan: Repeats, runs: tuple[VerdictName, ...]) -> tuple[VerdictName, ...]:
    """Return the runs that a plan really executes, because it stops once it is decided."""
    return next(runs[:n] for n in range(1, len(runs) + 1) if decide_repeats(plan, runs[:n]).state == "decided")


@pytest.mark.parametrize("plan", PLANS, ids=str)
@pytest.mark.parametrize("p_fail", [0.02, 0.3, 0.5])
def test_the_stated_chances_are_exact(plan: Repeats, p_fail: float) -> None:
    """The failure probability equals the sum over all run sequences of the plan, with early stopping."""
    exact = sum(
        p_fail ** runs.count("fail") * (1 - p_fail) ** runs.count("pass")
        for runs in product(("pass", "fail"), repeat=plan.up_to)
        if decide_repeats(plan, _counted(plan, runs)).verdict == "fail"
    )
    assert failure_probability(plan, p_fail) == pytest.approx(exact, rel=1e-12)


def test_sensitivity_description_has_the_exact_numbers(golden) -> None:
    """The description gives the exact probabilities, for one objective and for a whole selection."""
    assert describe_sensitivity(Repeats(up_to=7, fail_at=2), objectives=30) == golden
    assert any_failure_probability(Repeats(up_to=7, fail_at=2), 0.02, objectives=30) == pytest.approx(0.21, abs=0.005)


_ANY = st.sampled_from(["pass", "fail", "inconclusive", "invalid", "not-run"])


@settings(deadline=None)
@given(st.sampled_from(PLANS), st.lists(_ANY, max_size=12))
def test_a_pass_has_enough_passes(plan: Repeats, runs: list[VerdictName]) -> None:
    """A pass needs n-k+1 passes, and a failure needs k failures."""
    decision = decide_repeats(plan, runs)
    if decision.verdict == "pass":
        assert runs.count("pass") >= plan.up_to - plan.fail_at + 1
    if decision.verdict == "fail" and decision.state == "decided":
        assert runs.count("fail") >= plan.fail_at
    if decision.state == "continue":
        assert "not-run" not in runs


def _run(number: int, *, environment: EnvironmentName = "clean", **objectives: VerdictName) -> Verdict:
    findings = tuple(Finding(about="objective", id=name, verdict=said, sentence="") for name, said in objectives.items())
    worst_of = "fail" if "fail" in objectives.values() else "pass"
    return Verdict(
        run=f"r{number}",
        scenario="s",
        title="S",
        verdict=worst_of,  # type: ignore[arg-type]  # one of two
        outcome="completed",
        environment=environment,
        findings=findings,
    )


def test_objectives_are_decided_one_by_one() -> None:
    """With ``fail_at: 2``, two objectives that each fail once in different runs both pass."""
    runs = [_run(1, a="fail", b="pass"), _run(2, a="pass", b="fail"), _run(3, a="pass", b="pass")]
    plan = Repeats(up_to=3, fail_at=2)
    assert decide_scenario(plan, runs[:2])[0].state == "continue"
    joined = combine_runs("s", runs, plan)
    assert (joined.verdict, joined.flaky) == ("pass", True)
    assert joined.objectives == {"a": "pass", "b": "pass"}
    assert combine_runs("s", [*runs[:2], _run(3, a="fail", b="pass")], plan).verdict == "fail"


@dataclass(frozen=True)
class AnnouncedScenario:
    """A minimal scenario as an invocation announces it."""

    id: str
    title: str = ""
    repeats: Repeats = field(default_factory=Repeats)
    severity: str = "high"
    owner: str = ""
    sought: bool = False


def test_an_invocation_needs_everything_that_was_announced(golden) -> None:
    """An invocation passes only if it announced scenarios and all of them passed.

    Missing, undecided or unannounced ones prevent that.
    """
    good = _run(1, a="pass")
    assert build_invocation_verdict("i", [AnnouncedScenario("s")], [good], subject={}).verdict == "pass"
    missing = build_invocation_verdict("i", [AnnouncedScenario("s"), AnnouncedScenario("t")], [good], subject={})
    assert missing.verdict == "inconclusive"
    assert missing.sentence == golden
    assert missing.scenarios[1].sentence == golden
    assert build_invocation_verdict("i", [], [], subject={}).verdict == "inconclusive"
    assert build_invocation_verdict("i", [], [good], subject={}).verdict == "inconclusive"
    unfinished = AnnouncedScenario("s", repeats=Repeats(up_to=3, fail_at=2))
    assert build_invocation_verdict("i", [unfinished], [good], subject={}).verdict == "inconclusive"


def test_any_fail_is_a_fail_of_the_invocation(golden) -> None:
    """A failed scenario takes precedence over undecided ones."""
    failed = build_invocation_verdict("i", [AnnouncedScenario("t"), AnnouncedScenario("s")], [_run(1, a="fail")], subject={})
    assert failed.verdict == "fail"
    assert failed.sentence == golden


def test_exit_codes_follow_their_precedence() -> None:
    """The exit code is 3 for a dirty environment, otherwise 1 for a failure, 2 for any other non-pass, and 0 for a pass."""
    table: list[tuple[EnvironmentName, VerdictName, int]] = [
        ("clean", "pass", 0),
        ("clean", "fail", 1),
        ("dirty", "fail", 3),
        ("dirty", "pass", 3),
        ("unknown", "inconclusive", 2),
    ]
    for environment, verdict, code in table:
        run = _run(1, environment=environment, a=verdict)
        assert exit_code(build_invocation_verdict("i", [AnnouncedScenario("s")], [run], subject={})) == code, (
            environment,
            verdict,
        )
    for said in ("inconclusive", "invalid", "not-run"):
        assert exit_code(build_invocation_verdict("i", [AnnouncedScenario("s")], [_run(1, a=said)], subject={})) == 2
    no_run = not_run_verdict(SyntheticRun().scenario, run="r", reason="no lever kill", subject={})
    assert exit_code(no_run) == 2
    assert exit_code(judge(SyntheticRun().record())) == 0


def test_rejected_scenario_is_not_run() -> None:
    """A scenario that could not start appears as ``not-run`` in the invocation's verdict."""
    no_run = not_run_verdict(SyntheticRun().scenario, run="r", reason="no lever kill", subject={"version": "1"})
    joined = build_invocation_verdict("i", [AnnouncedScenario("leader-killed")], [no_run], subject={})
    assert joined.scenarios[0].verdict == "not-run"
    assert joined.verdict == "inconclusive"


def test_not_run_scenario_states_the_reason(golden) -> None:
    """The reason is in the scenario's own sentence, because gates and summaries quote that and not the run's findings."""
    scenario = SyntheticRun().scenario
    run = not_run_verdict(scenario, run="r1", reason="the native build failed: mesh-load", subject={})
    joined = combine_runs(scenario.id, [run], scenario.repeats)
    assert joined.verdict == "not-run"
    assert joined.sentence == golden
