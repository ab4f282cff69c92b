"""The Coverage page: a matrix that shows when each module was last tested with each kind of fault.

A run counts as a test if its fault took effect and it passed or failed, because both verdicts are informative. A cell without
such a run is explicitly shown as never exercised, because omissions are easy to overlook. A test that is older than allowed is
shown as old, whatever its verdict.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.answers import NO_MODULE, answer_default_branch
from meshkit_chaos.dashboard.latest import load_standing_results
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.gate.overrides.model import is_glob
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE
from meshkit_chaos.gate.policy.selection import counts_as_exercise
from meshkit_chaos.history.model import PastScenario, ResultQuery
from meshkit_chaos.history.timeline import is_same_build
from meshkit_chaos.history.trends.formats import format_day
from meshkit_chaos.scenario.owners import first_spellings, name_key
from meshkit_chaos.slo import Duration

RESULTS_PER_SCENARIO: Final = 3
"""The number of newest results per scenario that count towards coverage."""

_DAY_NS: Final = 24 * 3600 * 10**9
MAX_AGE: Final = Duration.parse("30d")
"""The maximum age of a test, unless the policy sets one for the module."""
AGEING_FROM: Final = Duration.parse("7d")
"""The age from which a test is shown as ageing."""
Age = Literal["new", "ageing", "old", "never"]
"""The age class of a test. ``ageing`` means older than ``AGEING_FROM``, but not yet too old."""


class CoverageCell(Struct, frozen=True, kw_only=True):
    """The worst of the latest tests of one module with one kind of fault.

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
        return " ".join(
            (self.module, *(f"{one.kind} {one.age} {one.verdict} {one.scenario}" for one in self.proofs if one.day))
        ).lower()


class CoverageMatrix(Struct, frozen=True, kw_only=True):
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


def build_coverage_matrix(
    results: Iterable[PastScenario],
    known: Sequence[PastScenario],
    kinds: Sequence[str],
    *,
    now: int,
    page_path: str,
    max_ages: Mapping[str, Duration] | None = None,
    environment_class: str = "",
) -> CoverageMatrix:
    """Build the matrix that shows when each module was last tested with each kind of fault.

    ``results`` holds the newest passes and failures of every scenario, ``known`` provides the modules of every scenario, and
    ``kinds`` lists every kind of fault.

    ``max_ages`` holds the policy's maximum test age by module. These modules get a row even if no scenario tests them.
    ``environment_class`` is the only class that the policy accepts, or empty for any class.
    """
    limits = {name_key(module): limit for module, limit in (max_ages or {}).items()}
    modules = first_spellings((*(max_ages or {}), *(module for result in known for module in result.modules or (NO_MODULE,))))
    newest = _find_worst_tests([result for result in results if result.at - now <= CLOCK_TOLERANCE.ns], now)
    all_kinds = tuple(dict.fromkeys((*kinds, *sorted({kind for _, kind in newest}))))
    tested_kinds = tuple(kind for kind in all_kinds if any((module, kind) in newest for module in modules))
    rows = tuple(
        _build_row(module, tested_kinds, newest, now=now, page_path=page_path, max_age=limits.get(key, MAX_AGE))
        for key, module in sorted(modules.items(), key=lambda item: item[1])
    )
    exercised = sum(row.exercised for row in rows)
    old = sum(proof.age == "old" for row in rows for proof in row.proofs)
    return CoverageMatrix(
        sentence=_summarize_coverage(exercised, len(rows) * len(all_kinds), old, environment_class),
        kinds=tuple((kind, sum((module, kind) in newest for module in modules)) for kind in tested_kinds),
        never=tuple(kind for kind in all_kinds if kind not in tested_kinds),
        rows=rows,
        exercised=exercised,
        cells=len(rows) * len(all_kinds),
        old=old,
        bare=tuple(row.module for row in rows if not row.exercised),
    )


def _find_worst_tests(results: Sequence[PastScenario], now: int) -> dict[tuple[str, str], PastScenario]:
    """Return, by module and kind of fault, a scenario whose newest build failed, or else the newest pass.

    A failure that is older than ``MAX_AGE`` gives way to a newer test, because its scenario may have been deleted.
    """
    by_scenario: dict[tuple[str, str], list[PastScenario]] = {}
    for result in sorted(results, key=lambda result: result.at, reverse=True):
        decided = (run for run in result.runs if not run.invalidated and run.verdict in ("pass", "fail"))
        for kind in {kind for run in decided for kind in run.faults}:
            by_scenario.setdefault((result.scenario, kind), []).append(result)
    candidates: dict[tuple[str, str], list[PastScenario]] = {}
    for (_, kind), (newest, *older) in by_scenario.items():
        failures = (result for result in older if result.verdict == "fail" and is_same_build(result, newest))
        worst = newest if newest.verdict == "fail" else next(failures, newest)
        for module in newest.modules or (NO_MODULE,):
            candidates.setdefault((name_key(module), kind), []).append(worst)
    return {
        key: max(found, key=lambda result: (result.verdict == "fail" and now - result.at <= MAX_AGE.ns, result.at))
        for key, found in candidates.items()
    }


def _summarize_coverage(exercised: int, total: int, old: int, environment_class: str) -> str:
    """Describe how many combinations of module and fault were tested, and how many of the tests are too old."""
    where = f" in an environment of class {one_line(environment_class)}, as the policy requires" if environment_class else ""
    aged = f", but the results for {old} of them are too old" if old else ""
    return f"{exercised} of {format_count(total, 'combination')} tested so far{where}{aged}"


def _build_row(
    module: str,
    kinds: Sequence[str],
    newest: Mapping[tuple[str, str], PastScenario],
    *,
    now: int,
    page_path: str,
    max_age: Duration,
) -> CoverageRow:
    """Build the coverage row of one module from the newest result for each pair of module and kind of fault."""
    proofs = tuple(
        _build_cell(kind, newest.get((name_key(module), kind)), now=now, page_path=page_path, max_age=max_age) for kind in kinds
    )
    return CoverageRow(
        module=module,
        proofs=proofs,
        exercised=sum(bool(proof.day) for proof in proofs),
        newest=max((proof.day for proof in proofs), default=""),
        within=str(max_age),
    )


def _build_cell(kind: str, result: PastScenario | None, *, now: int, page_path: str, max_age: Duration) -> CoverageCell:
    """Build the coverage cell for one kind of fault from its newest result, classifying the result by age."""
    if result is None:
        return CoverageCell(kind=kind)
    elapsed = now - result.at
    return CoverageCell(
        kind=kind,
        age="old" if elapsed > max_age.ns else "ageing" if elapsed > AGEING_FROM.ns else "new",
        day=format_day(result.at),
        days=max(0, now // _DAY_NS - result.at // _DAY_NS),
        verdict=result.verdict,
        scenario=result.scenario,
        href=urls.relative(urls.scenario_page(result.scenario), page_path=page_path),
    )


def render_coverage_page(sources: DataSources, page_path: str, parameters: Mapping[str, str]) -> str:
    """Render the Coverage page as HTML.

    If the policy sets a maximum age for tests, only the results that the gate accepts as tests are counted.
    """
    del parameters
    policy = sources.settings.policy
    policy = policy if policy is not None and policy.exercised_within else None
    required_class = policy.environment_class if policy is not None else ""
    query = ResultQuery(
        verdicts=("pass", "fail"),
        environment_class="" if is_glob(required_class) else required_class,
        newest=RESULTS_PER_SCENARIO,
    )
    branch = sources.builds().branch
    # With many clusters, the failure of the newest build need not be among the newest results.
    failures = (standing.failure for standing in load_standing_results(sources, branch).values() if standing.failure)
    results = (result for result in (*sources.results_on(branch, query), *failures) if not result.context.is_experiment)
    if answer := answer_default_branch(sources):
        results = (answer.as_required(result) for result in results)
    matrix = build_coverage_matrix(
        [result for result in results if policy is None or counts_as_exercise(policy, result)],
        sources.reader.known(),
        tuple(CATALOGUE),
        now=sources.clock.wall_ns(),
        page_path=page_path,
        max_ages=policy.exercised_within if policy is not None else None,
        environment_class=required_class,
    )
    return sources.page("coverage.html.j2", page_path=page_path, title="Coverage", coverage=matrix, branch=branch)
