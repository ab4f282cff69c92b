"""Simulate how nightly runs detect a defect that appears only at some injection offsets.

``--write`` updates the tables in ``docs/background/accuracy.md``, in two minutes. A leader's lease is renewed when 3 s of it remain. After
a crash, the system has no leader until the lease has expired and a member notices. Each seeded history is evaluated by the
dashboard's real change detection and by the real gate.
"""

import random
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from meshkit_chaos.gate.decision.recent_failures import REQUIRED_PASSES
from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.policy.loader import load_policy
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastInvocation, PastObjective, PastRun, PastScenario
from meshkit_chaos.history.trends.changes import find_lasting_changes, runs_oldest_first
from meshkit_chaos.plan import seed_of_night, seeded_injection_offset
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import VerdictName

DOCS = Path(__file__).resolve().parents[1] / "docs"
from scripts.docs.parts import part, with_part  # noqa: E402  # needs the path above

PAGE, MAKER = DOCS / "background/accuracy.md", "bench/intermittent_failures.py"
SECOND = 10**9
DAY = 86_400 * SECOND
HISTORIES = 200
STEADY = 1000
GOOD, BAD = 22, 12
"""So many nights with a lease of 8 s, and so many with one of 12 s."""
SOON = 5
LIMIT = 10.0
WINDOW = 10 * SECOND
ROUND = SECOND // 4
RUN_S = 23.0
"""What a run takes beside its moment: deploying, a baseline of 3 s, a fault that is held for 15 s, and undoing it."""
POLICY = load_policy(
    b"version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: [leader-killed], fresh: 30h}]\n", path="chaos-gate.yaml"
).value


@dataclass(frozen=True, kw_only=True)
class Nights:
    """A nightly schedule. It has up to ``strikes`` runs per night, and stops at the first failure.

    ``spread`` injects at random offsets instead of right after the baseline. ``restarted`` means that each run deploys the
    system, so that the baseline ends at nearly the same point of its cycles.
    """

    strikes: int
    spread: bool
    restarted: bool = True


def leaderless(lease: float, into: float, chance: random.Random) -> float:
    """Return the seconds from a crash until there is a new leader, given the time since a renewal."""
    return lease - into % (lease - 3) + chance.uniform(0, 0.9)


def night(kind: Nights, number: int, lease: float, begun: float, chance: random.Random) -> list[PastRun]:
    """Return the runs of one night, up to the first failure."""
    runs: list[PastRun] = []
    for repeat in range(kind.strikes):
        moment = seeded_injection_offset(Duration(WINDOW), seed=seed_of_night(number) + repeat).ns if kind.spread else None
        point = begun + chance.uniform(0, 0.4) if kind.restarted else chance.uniform(0, 100)
        took = leaderless(lease, point + (moment or 0) / SECOND, chance)
        runs.append(build_run(f"N{number}R{repeat}", repeat, took, moment))
        if took > LIMIT:
            break
    return runs


def build_run(name: str, number: int, took: float, moment: int | None) -> PastRun:
    verdict: VerdictName = "fail" if took > LIMIT else "pass"
    lo = int(took * SECOND) // ROUND * ROUND
    timed = PastObjective(name="one-leader", verdict=verdict, sentence="", lo=lo, hi=lo + ROUND, limit=int(LIMIT * SECOND))
    return PastRun(
        run=name,
        number=number,
        verdict=verdict,
        outcome="completed",
        environment="clean",
        started=0,
        ended=0,
        environment_class="lab",
        plan_digest="",
        journal_digest="",
        seed=0,
        tool="",
        binaries={"node-1": "of this night"},
        objectives=(timed,),
        moment=moment,
        spread=None if moment is None else WINDOW,
    )


def build_result(number: int, runs: Sequence[PastRun]) -> PastScenario:
    """Return the result of one night, for a build of its own."""
    verdict: VerdictName = "fail" if any(run.verdict == "fail" for run in runs) else "pass"
    return PastScenario(
        invocation=f"I{number:05}",
        scenario="leader-killed",
        title="",
        verdict=verdict,
        sentence="",
        at=number * DAY,
        subject={"commit": f"c{number:07}", "branch": "main"},
        environment="clean",
        environment_class="lab",
        objectives={"one-leader": verdict},
        runs=tuple(runs),
    )


def history(kind: Nights, seed: int, leases: Sequence[float]) -> list[PastScenario]:
    """One result a night, oldest first."""
    chance = random.Random(f"{kind} {seed}")
    first, begun = chance.randrange(1000, 9000), chance.uniform(0, 100)
    return [build_result(first + place, night(kind, first + place, lease, begun, chance)) for place, lease in enumerate(leases)]


def change_detected(results: Sequence[PastScenario]) -> bool:
    """Return whether the scenario's page reports more failures or slower recoveries."""
    return any(one.up for one in find_lasting_changes(runs_oldest_first(results[::-1])).shifts)


def gate_opens(results: Sequence[PastScenario]) -> bool:
    """Return whether the gate opens for the newest build."""
    assert POLICY is not None, "it was read without a problem"
    newest = results[-1]
    began = [
        PastInvocation(
            invocation=one.invocation, at=one.at, subject=one.subject, verdict=one.verdict, environment="clean", sentence="",
            tool="", file_digest="", announced=(one.scenario,),
        )
        for one in results
    ]  # fmt: skip
    subject = Subject(pairs=newest.subject)
    return evaluate_gate(Sources(MemoryHistory(began, results), POLICY, subject, now=newest.at + SECOND), Overrides()).open


@dataclass(frozen=True, kw_only=True)
class Detection:
    """Shares of histories. ``lucky`` is the share of later nights on which the gate opened although nothing was fixed."""

    shut: float
    told: float
    lucky: float
    minutes: float


def detect_regression(kind: Nights, *, histories: int = HISTORIES) -> Detection:
    """Simulate a lease of 12 s instead of 8 s, which makes one recovery in four too slow."""
    shut = found = lucky = 0
    for seed in range(histories):
        results = history(kind, seed, [8.0] * GOOD + [12.0] * BAD)
        shut += not gate_opens(results[: GOOD + 1])
        found += change_detected(results[: GOOD + SOON])
        lucky += sum(gate_opens(results[max(0, end - 12) : end]) for end in range(GOOD + 2, GOOD + BAD + 1))
    window = WINDOW / SECOND / 2 if kind.spread else 0
    return Detection(
        shut=shut / histories,
        told=found / histories,
        lucky=lucky / histories / (BAD - 1),
        minutes=kind.strikes * (RUN_S + window) / 60,
    )


def false_alarms(kind: Nights, lease: float, *, histories: int = STEADY) -> int:
    """Count the pages that report a change although the system never changed."""
    leases = [lease] * (GOOD + BAD)
    return sum(
        bool(find_lasting_changes(runs_oldest_first(history(kind, seed, leases)[::-1])).shifts) for seed in range(histories)
    )


def nights_blocked(kind: Nights, *, histories: int = HISTORIES) -> float:
    """Return the mean number of nights for which the gate stays closed after a two-week-old failure is fixed."""
    shut = 0
    for seed in range(histories):
        results = history(kind, seed, [12.0] * BAD + [8.0] * BAD)
        shut += sum(not gate_opens(results[max(0, end - 12) : end]) for end in range(BAD + 1, 2 * BAD + 1))
    return shut / histories


def percent(share: float) -> str:
    return f"{100 * share:.0f} %"


KINDS = [(False, 1), (False, 3), (True, 1), (True, 3), (True, 5), (True, 10)]


def published_tables() -> str:
    """Return the tables that the documentation shows now."""
    return part(PAGE.read_text(encoding="utf-8"), MAKER)


def render_tables() -> str:
    """Compute the tables as Markdown."""
    lines = [_OPENING, _HEAD]
    for restarted, what in ((True, "deployed by each run"), (False, "already running")):
        lines += [_row(Nights(strikes=strikes, spread=spread, restarted=restarted), what) for spread, strikes in KINDS]
    lines += [_ALARMS, "| Injection offsets that fail | Pages that report a change |", "|---|---|"]
    for lease, often in ((8.0, "none"), (10.5, "one in eight"), (12.0, "one in four")):
        wrong = [false_alarms(Nights(strikes=5, spread=True, restarted=how), lease) for how in (True, False)]
        lines.append(f"| {often} | {100 * max(wrong) / STEADY:.1f} % |")
    lines += [_MENDED, "| Runs per night | Average nights until the gate opens |", "|---|---|"]
    lines += [f"| {strikes} | {nights_blocked(Nights(strikes=strikes, spread=True)) + 1:.1f} |" for strikes in (3, 5, 10)]
    return "\n".join(lines) + "\n"


def _row(kind: Nights, what: str) -> str:
    one = detect_regression(kind)
    shares = " | ".join(percent(share) for share in (one.shut, one.told, one.lucky))
    return f"| {what} | {kind.strikes} | {'10 s' if kind.spread else '–'} | {shares} | {one.minutes:.1f} |"


_OPENING = f"""The simulated system renews its leader's lease when 3 s of the lease remain. The objective is a new leader
within 10 s of a crash. For the first {GOOD} nights, the lease lasts 8 s and every run passes. A regression then extends the
lease to 12 s, so that one crash in four exceeds the limit.

Each nightly run repeats the scenario, and stops at its first failure. If each run deploys the system and has no injection
window, the fault is injected at nearly the same point of the lease cycle every night. Each row is based on {HISTORIES}
simulated histories with fixed seeds, evaluated by the real gate and dashboard code.

* *First bad build blocked*: how often the gate blocks the first build that has the regression.
* *Change detected*: how often the scenario's dashboard page reports a lasting change within {SOON} nights.
* *Gate wrongly open*: how often the gate opens during the next {BAD - 1} nights, which all have the regression.
* *Minutes*: how long the scenario takes per night if all runs pass, at {RUN_S:.0f} s plus half the window per run.
"""
_HEAD = """| System | Runs per night | `spread` | First bad build blocked | Change detected | Gate wrongly open | Minutes |
|---|---|---|---|---|---|---|"""
_ALARMS = f"""
**False alarms.** In these histories, the system stays the same for {GOOD + BAD} nights, with five runs per night and an
injection window. At most 1 % of the dashboard's scenario pages should report a change. Each row uses {STEADY:,} histories.
"""
_MENDED = f"""
**After a fix.** The gate opens again after {REQUIRED_PASSES} runs in a row have passed. If a bug that affects one injection offset in
four is still present, that many runs pass in only {percent(0.75**REQUIRED_PASSES)} of cases. To avoid waiting for the nightly runs, run
`meshkit-chaos run SCENARIO --repeat {REQUIRED_PASSES} --spread 10s`.
"""

if __name__ == "__main__":
    if sys.argv[1:] == ["--write"]:
        tables = render_tables()
        PAGE.write_text(with_part(PAGE.read_text(encoding="utf-8"), MAKER, tables), encoding="utf-8")
    else:
        sys.stdout.write(render_tables())
