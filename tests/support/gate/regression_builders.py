"""Builders of measured releases and candidates, for tests of the policy's ``regression``."""

from typing import Any

from msgspec import structs

from meshkit_chaos.gate.model import Decision, Item
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.history.model import PastRun, PastScenario
from tests.support.gate.gate_builders import make_decision, make_history, make_policy, make_result, make_run

POLICY = """version: 1
match: commit
runs: 3
regression:
  false_alarms: 5%%
  baseline: {subject: {branch: main}, releases_by: version, lag: 10d, at_least: 5}
  until_baseline: %s
requirements:
  - {id: a, scenarios: [leader-killed], regression: on}
"""
CLOSED, OPEN = make_policy(POLICY % "closed"), make_policy(POLICY % "absolute-only")
FAST_MS = (900, 950, 1000, 1050, 1100, 980, 1020, 940)


def runs_taking(*ms: int, verdict: str = "pass", prefix: str = "N") -> tuple[PastRun, ...]:
    return tuple(
        make_run(verdict, number, time=(one * 10**6, (one + 20) * 10**6), prefix=prefix)  # type: ignore[arg-type]  # verdict is "pass" or "fail"
        for number, one in enumerate(ms)
    )


def past_release(version: str, days: float, ms: tuple[int, ...] = FAST_MS, *, failing: int = 0, **changes: Any) -> PastScenario:
    """Build the result of an earlier release, measured ``days`` days ago, with ``failing`` additional failed runs."""
    held = (
        *runs_taking(*ms, prefix=version),
        *runs_taking(*(8000 for _ in range(failing)), verdict="fail", prefix=f"{version}f"),
    )
    subject = {"commit": f"c{version}", "branch": "main", "version": version}
    one = make_result("pass", hours=24 * days, runs=held, subject=subject)
    return structs.replace(one, **changes)


def candidate_result(*ms: int, flaky: int = 0) -> PastScenario:
    held = (*runs_taking(*ms), *runs_taking(*(8000 for _ in range(flaky)), verdict="fail", prefix="F"))
    return structs.replace(make_result("pass", runs=held), flaky=flaky > 0)


def compare_results(*results: PastScenario, rules: Any = CLOSED, file: Overrides | None = None) -> tuple[Decision, Item]:
    """Evaluate the gate on the results, and return the decision and its scenario item."""
    decision = make_decision(make_history(*results), rules, file)
    return decision, next(item for item in decision.items if item.scenario)
