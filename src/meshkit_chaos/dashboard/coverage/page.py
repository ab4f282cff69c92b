"""The Coverage page: a matrix that shows when each module was last tested with each kind of fault.

A run counts as a test if its fault took effect and it passed or failed, because both verdicts are informative. A cell without
such a run is explicitly shown as never exercised, because omissions are easy to overlook. A test that is older than allowed is
shown as old, whatever its verdict.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.dashboard.readiness.view import NO_MODULE
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.wording import day
from meshkit_chaos.dashboard.sources import Sources
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.gate.evidence import SLACK
from meshkit_chaos.gate.overrides import is_glob
from meshkit_chaos.gate.selecting import exercises
from meshkit_chaos.history.model import Ask, PastScenario
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.report.escape import one_line
from meshkit_chaos.scenario.names import name_key, one_spelling
from meshkit_chaos.slo import Duration

RESULTS_PER_SCENARIO: Final = 3
"""The number of newest results per scenario that count towards coverage."""

_DAY: Final = 24 * 3600 * 10**9
MAX_AGE: Final = Duration.parse("30d")
"""The maximum age of a test, unless the policy sets one for the module."""
AGEING_FROM: Final = Duration.parse("7d")
"""The age from which a test is shown as ageing."""
Age = Literal["new", "ageing", "old", "never"]
"""The age class of a test. ``ageing`` means older than ``AGEING_FROM``, but not yet too old."""


class CoverageCell(Struct, frozen=True, kw_only=True):
    """The latest test of one module with one kind of fault.

    ``day`` is empty if there was no test. ``days`` is the age of the test in UTC days.
    """

    kind: str
    age: Age = "never"
    day: str = ""
    days: int = 0
    verdict: str = ""
    scenario: str = ""
    href: str = ""


class CoverageRow(Struct, frozen=True, kw_only=True):
    """The coverage of one module, with a cell for each kind of fault. ``within`` is the maximum age of its tests."""

    module: str
    proofs: tuple[CoverageCell, ...]
    exercised: int
    newest: str
    within: str

    @property
    def search(self) -> str:
        """The text that the page's filter box matches against."""
        return " ".join((self.module, *(f"{one.kind} {one.age}" for one in self.proofs if one.day))).lower()


class Coverage(Struct, frozen=True, kw_only=True):
    """The matrix of modules and kinds of fault on the Coverage page, with its totals.

    ``kinds`` lists the faults that were tested, each with its number of modules, and ``never`` lists the other faults. ``bare``
    lists the untested modules. ``cells`` is the number of combinations, of which ``exercised`` were tested.
    """

    sentence: str
    kinds: tuple[tuple[str, int], ...]
    never: tuple[str, ...]
    rows: tuple[CoverageRow, ...]
    exercised: int
    cells: int
    old: int
    bare: tuple[str, ...]


def coverage(
    results: Iterable[PastScenario],
    known: Sequence[PastScenario],
    kinds: Sequence[str],
    *,
    now: int,
    here: str,
    within: Mapping[str, Duration] | None = None,
    environment_class: str = "",
) -> Coverage:
    """Build the matrix that shows when each module was last tested with each kind of fault.

    ``results`` holds the newest passes and failures of every scenario, ``known`` provides the modules of every scenario, and
    ``kinds`` lists every kind of fault.

    ``max_ages`` holds the policy's maximum test age by module. These modules get a row even if no scenario tests them.
    ``environment_class`` is the only class that the policy accepts, or empty for any class.
    """
    limits = {name_key(module): limit for module, limit in (within or {}).items()}
    modules = one_spelling((*(within or {}), *(module for one in known for module in one.modules or (NO_MODULE,))))
    newest: dict[tuple[str, str], PastScenario] = {}
    for one in sorted((one for one in results if one.at - now <= SLACK.ns), key=lambda one: one.at):
        bit = {kind for run in one.runs if not run.invalidated and run.verdict in ("pass", "fail") for kind in run.faults}
        newest |= {(name_key(module), kind): one for module in one.modules or (NO_MODULE,) for kind in bit}
    every = tuple(dict.fromkeys((*kinds, *sorted({kind for _, kind in newest}))))
    seen = tuple(kind for kind in every if any((module, kind) in newest for module in modules))
    rows = tuple(
        _row(module, seen, newest, now=now, here=here, within=limits.get(key, MAX_AGE))
        for key, module in sorted(modules.items(), key=lambda item: item[1])
    )
    exercised = sum(row.exercised for row in rows)
    old = sum(proof.age == "old" for row in rows for proof in row.proofs)
    return Coverage(
        sentence=_sentence(exercised, len(rows) * len(every), old, environment_class),
        kinds=tuple((kind, sum((module, kind) in newest for module in modules)) for kind in seen),
        never=tuple(kind for kind in every if kind not in seen),
        rows=rows,
        exercised=exercised,
        cells=len(rows) * len(every),
        old=old,
        bare=tuple(row.module for row in rows if not row.exercised),
    )


def _sentence(exercised: int, cells: int, old: int, environment_class: str) -> str:
    """Describe how many combinations of module and fault were tested, and how many of the tests are too old."""
    where = f" in an environment of class {one_line(environment_class)}, as the policy requires" if environment_class else ""
    aged = f", but the results for {old} of them are too old" if old else ""
    return f"{exercised} of {counted(cells, 'combination')} tested so far{where}{aged}"


def _row(
    module: str,
    kinds: Sequence[str],
    newest: Mapping[tuple[str, str], PastScenario],
    *,
    now: int,
    here: str,
    within: Duration,
) -> CoverageRow:
    """Build the coverage row of one module from the newest result for each pair of module and kind of fault."""
    proofs = tuple(_proof(kind, newest.get((name_key(module), kind)), now=now, here=here, within=within) for kind in kinds)
    return CoverageRow(
        module=module,
        proofs=proofs,
        exercised=sum(bool(proof.day) for proof in proofs),
        newest=max((proof.day for proof in proofs), default=""),
        within=str(within),
    )


def _proof(kind: str, one: PastScenario | None, *, now: int, here: str, within: Duration) -> CoverageCell:
    """Build the coverage cell for one kind of fault from its newest result, classifying the result by age."""
    if one is None:
        return CoverageCell(kind=kind)
    past = now - one.at
    return CoverageCell(
        kind=kind,
        age="old" if past > within.ns else "ageing" if past > AGEING_FROM.ns else "new",
        day=day(one.at),
        days=max(0, now // _DAY - one.at // _DAY),
        verdict=one.verdict,
        scenario=one.scenario,
        href=paths.relative(paths.scenario(one.scenario), here=here),
    )


def coverage_text(sources: Sources, here: str, parameters: Mapping[str, str]) -> str:
    """Render the Coverage page as HTML.

    If the policy sets a maximum age for tests, only the results that the gate accepts as tests are counted.
    """
    del parameters
    policy = sources.settings.policy
    policy = policy if policy is not None and policy.exercised_within else None
    wanted = policy.environment_class if policy is not None else ""
    ask = Ask(verdicts=("pass", "fail"), environment_class="" if is_glob(wanted) else wanted, newest=RESULTS_PER_SCENARIO)
    made = coverage(
        [one for one in sources.reader.results(ask) if policy is None or exercises(policy, one)],
        sources.reader.known(),
        tuple(CATALOGUE),
        now=sources.clock.wall_ns(),
        here=here,
        within=policy.exercised_within if policy is not None else None,
        environment_class=wanted,
    )
    return sources.page("coverage.html.j2", here=here, title="Coverage", coverage=made)
