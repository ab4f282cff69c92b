"""Measure how often a harmless fault is blamed for a system's own flapping, with and without control runs.

``--write`` updates the tables in ``docs/background/accuracy.md``. Each run is a complete, seeded run in virtual time, so the tables are
the same on every machine. It takes a few minutes.
"""

import random
import sys
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from math import comb
from pathlib import Path
from typing import Final

from meshkit_chaos.run.scenario_tests.runner import simulate_scenario
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.scenario.testing.model import World, WorldWindow
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.repeats.invocation import SIGNIFICANCE_LEVEL, fisher_p_value
from meshkit_chaos.verdict.repeats.scenario import failure_probability

DOCS = Path(__file__).resolve().parents[1] / "docs"
from scripts.docs.parts import part, with_part  # noqa: E402  # needs the path above

RUNS: Final = 300
PAGE: Final = DOCS / "background/accuracy.md"
MAKER: Final = "bench/control_runs.py"
FLAPS: Final = (0.01, 0.10, 0.40)
PLANS: Final = (
    Repeats(up_to=1, fail_at=1),
    Repeats(up_to=3, fail_at=2),
    Repeats(up_to=5, fail_at=3),
    Repeats(up_to=9, fail_at=5),
)
SECOND: Final = 10**9
_LASTING: Final = 2.0
_HORIZON: Final = 60.0
_MESH: Final = b"""version: 1
name: flapping-mesh
kind: simulated
members: {count: 3, name: "node-${index}"}
ports: [client]
metrics: {url: "http://${member.host}:${member.port.client}/metrics", every: 500ms}
"""
_SCENARIO: Final = b"""version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: harmless
    title: A mesh keeps its leader while a follower is frozen
    steady_state: {for: 2s, indicators: [one-leader]}
    steps: [{fault: pause, target: {names: [node-3]}, hold: 5s}]
    objectives: [{stay: one-leader, during: hold, tolerate: 0s}]
"""


@dataclass(frozen=True, slots=True)
class Share:
    """The number of runs in which the objective failed, out of those in which it passed or failed."""

    failed: int
    decided: int

    @property
    def rate(self) -> float:
        return self.failed / self.decided if self.decided else 0.0


def flapping(share: float, chance: random.Random) -> World:
    """Simulate random two-second periods without a leader, which add up to this share of the time."""
    pause = _LASTING * (1 - share) / share
    return World(out_of_order=tuple(_outages(pause, chance)))


def _outages(pause: float, chance: random.Random) -> Iterator[WorldWindow]:
    at = chance.expovariate(1 / pause) - (_LASTING if chance.random() < _LASTING / (pause + _LASTING) else 0)
    while at < _HORIZON:
        yield WorldWindow(
            begin=Duration(round(max(at, 0.0) * SECOND)), lasting=Duration(round(_LASTING * SECOND)), mark="start"
        )
        at += _LASTING + chance.expovariate(1 / pause)


def failures(share: float, *, control: bool, runs: int = RUNS) -> Share:
    """Run the scenario repeatedly, with or without its fault."""
    scenario, mesh = load_scenarios(_SCENARIO, path="study").value, load_environment(_MESH, path="mesh").value
    assert scenario is not None
    assert mesh is not None
    said = []
    for number in range(runs):
        world = flapping(share, random.Random(f"{share} {control} {number}"))
        with tempfile.TemporaryDirectory() as folder:
            verdict = simulate_scenario(scenario.scenarios[0], world, mesh, folder=Path(folder) / "run", control=control)
        said += [one.verdict for one in verdict.findings if one.about == "objective" and verdict.verdict in ("pass", "fail")]
    return Share(said.count("fail"), said.count("pass") + said.count("fail"))


def blamed(repeats: Repeats, fails: float, without: float) -> float:
    """Return the exact probability that control runs attribute the failures to the fault, including those of a flaky pass."""
    needed = repeats.up_to - repeats.fail_at + 1
    failed = [(repeats.fail_at, passes, comb(repeats.fail_at + passes - 1, passes)) for passes in range(needed)]
    flaky = [(failures, needed, comb(failures + needed - 1, failures)) for failures in range(1, repeats.fail_at)]
    return sum(
        ways * fails**failures * (1 - fails) ** passes * _significance_chance(failures, failures + passes, without)
        for failures, passes, ways in (*failed, *flaky)
    )


def _significance_chance(failed: int, runs: int, without: float) -> float:
    """Return the probability that the control runs fail so rarely that chance cannot explain the difference."""
    return sum(
        comb(runs, other) * without**other * (1 - without) ** (runs - other)
        for other in range(runs + 1)
        if fisher_p_value(failed, runs, control_failures=other, control_runs=runs) <= SIGNIFICANCE_LEVEL
    )


def measure() -> dict[float, tuple[Share, Share]]:
    """Count the failures with and without the fault, for each share of time in which the system flaps."""
    return {share: (failures(share, control=False), failures(share, control=True)) for share in FLAPS}


def published_tables() -> str:
    """Return the tables that the documentation shows now."""
    return part(PAGE.read_text(encoding="utf-8"), MAKER)


def render_tables(found: Mapping[float, tuple[Share, Share]]) -> str:
    """Compute the tables as Markdown."""
    plans = " | ".join(_plan(plan) for plan in PLANS)
    header = f"| No leader | Failed with the fault | Failed without the fault | {plans} |"
    lines = [_OPENING, header, "|---" * (3 + len(PLANS)) + "|"]
    for share, (real, other) in found.items():
        rate = (real.failed + other.failed) / (real.decided + other.decided)
        alone = " | ".join(_percent(failure_probability(plan, rate)) for plan in PLANS)
        lines.append(f"| {100 * share:.0f} % of the time | {_format_share(real)} | {_format_share(other)} | {alone} |")
    return "\n".join(lines) + "\n" + exact()


def exact() -> str:
    """Compute the figures that apply to any system."""
    harmful = " | ".join(f"Harmful fault, {rate} % background" for rate in (0, 10, 40))
    lines = [_EXACT, f"| `repeats` | Harmless fault, worst case | {harmful} |", "|---|---|---|---|---|"]
    for plan in PLANS:
        worst = max(blamed(plan, one / 200, one / 200) for one in range(201))
        seen = (blamed(plan, 1.0, one) for one in (0.0, 0.1, 0.4))
        lines.append(f"| {_plan(plan)} | {' | '.join(map(_percent, (worst, *seen)))} |")
    return "\n".join(lines) + "\n"


def _format_share(share: Share) -> str:
    return f"{share.failed} of {share.decided}"


def _plan(plan: Repeats) -> str:
    return f"fail at {plan.fail_at} of {plan.up_to}"


def _percent(share: float) -> str:
    return f"{100 * share:.1f} %"


_OPENING = f"""In this simulation, the system repeatedly loses its leader for two seconds, at random times. The fault pauses a
follower, which has no effect on the leader. Each row is based on {RUNS} runs with the fault and {RUNS} runs without it, and
leaves out the invalid runs.

The last four columns show how often the scenario fails with different `repeats` settings. For example, "fail at 2 of 3" means
`fail_at: 2` and `up_to: 3`. Without control runs, each of these failures would appear to be caused by the harmless fault.
"""
_EXACT = f"""
With control runs, a failure is attributed to a harmless fault in at most {100 * SIGNIFICANCE_LEVEL:.0f} % of cases, for any system.

The next table shows the exact probability that a failure is attributed to the fault. A *harmful* fault makes the objective fail
in every run. The *background* rate is the share of runs in which the objective fails without the fault.
"""

if __name__ == "__main__":
    tables = render_tables(measure())
    if sys.argv[1:] == ["--write"]:
        PAGE.write_text(with_part(PAGE.read_text(encoding="utf-8"), MAKER, tables), encoding="utf-8")
    else:
        sys.stdout.write(tables)
