"""The Compare page. ``?before=`` and ``?after=`` each name a commit, an invocation, ``release:NAME`` or ``run:ID``.

Without them, the page compares the default branch's newest build with earlier ones, and its release with the previous one.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate, islice
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.builds import Build
from meshkit_chaos.dashboard.pages.run.page import RunPage, build_run_page
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.history.in_memory import newest_of_each
from meshkit_chaos.history.model import PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.timeline import branch_of, is_same_commit
from meshkit_chaos.history.trends.changes import SCENARIO_RESULTS
from meshkit_chaos.history.trends.comparison import Difference, compare_results
from meshkit_chaos.history.trends.formats import format_build_name, format_minute

RELEASE_PREFIX: Final = "release:"
RUN_PREFIX: Final = "run:"

_RESULTS_PER_SIDE: Final = 2000
"""About how many results are read for one side. Each scenario gets at least ``_MIN_RESULTS``."""

_MIN_RESULTS: Final = 8
_SUGGESTED_BUILDS: Final = 200
_MAX_ROWS_BYTES: Final = 195_000
_ROW_BYTES: Final = 720
"""The approximate size of a row without the names in it."""


class Side(Struct, frozen=True, kw_only=True):
    """The results that ``selector`` names. ``path`` is the page that shows them."""

    selector: str
    name: str
    path: str
    results: tuple[PastScenario, ...]


class ComparisonTable(Struct, frozen=True, kw_only=True):
    """Two sides with their rows, worst first. ``omitted`` rows do not fit on the page."""

    title: str
    before: Side
    after: Side
    rows: tuple[Difference, ...]
    omitted: int
    sentence: str


def render_compare_page(sources: DataSources, page_path: str, parameters: Mapping[str, str]) -> str:
    """Render the requested comparison, or else the default ones."""
    selectors = [parameters.get(name, "").strip() for name in ("before", "after")]
    sides = [load_side(sources, selector) for selector in selectors if selector]
    found = [side for side in sides if side is not None]
    tables: Sequence[ComparisonTable] = ()
    if len(found) == 2:
        tables = [_build_table("Your comparison", *found, max_bytes=_MAX_ROWS_BYTES)]
    elif not sides:
        tables = sources.cache.get("comparisons", lambda: _build_default_tables(sources))
        selectors = [tables[0].before.selector, tables[0].after.selector] if tables else selectors
    unknown = [selector for selector in selectors if sides and selector not in {side.selector for side in found}]
    return sources.page(
        "compare.html.j2",
        page_path=page_path,
        title="Compare",
        comparisons=tables,
        unknown=unknown,
        selectors=selectors,
        suggestions=dict(_suggest(sources)) if sources.settings.served else {},
        charts=[_load_chart(sources, side, page_path) for side in found if tables and side.selector.startswith(RUN_PREFIX)],
        branch=sources.builds().branch,
    )


def load_side(sources: DataSources, selector: str) -> Side | None:
    """Return the results that a selector names, or None if there are none."""
    if "\0" in selector:  # no name has one, and PostgreSQL rejects it
        return None
    if selector.startswith(RELEASE_PREFIX):
        builds = sources.builds()
        invocations = builds.by_release(builds.release_key).get(name := selector.removeprefix(RELEASE_PREFIX))
        return _load_release(sources, name, invocations) if invocations else None
    run_id = selector.removeprefix(RUN_PREFIX) if selector.startswith(RUN_PREFIX) else ""
    if found := sources.reader.invocation(sources.reader.invocation_of_run(run_id) or selector):
        invocation, results = found
        name, path = _name_build(invocation), urls.invocation_page(invocation.invocation)
        for result, run in [(owner, run) for owner in results for run in owner.runs if run.run == run_id]:
            alone = structs.replace(result, runs=(run,), verdict=run.verdict, objectives={})
            name, path, results = f"run {run.number} of {name}", urls.run_page(run.run), (alone,)
        return Side(selector=selector, name=name, path=path, results=results)
    everything = sources.reader.newest(len(sources.reader.invocation_times()))
    tested = tuple(past for past in everything if is_same_commit(past.subject.get("commit", ""), selector))
    return structs.replace(_load_build(sources, Build(invocations=tested)), selector=selector) if tested else None


def _load_build(sources: DataSources, build: Build) -> Side:
    newest = build.invocations[0]
    commits = sorted({past.subject["commit"] for past in build.invocations if "commit" in past.subject})
    if commits:
        results = _load_results(sources, [{"commit": commit} for commit in commits])
    else:
        results = found[1] if (found := sources.reader.invocation(newest.invocation)) else ()
    path = urls.invocation_page(newest.invocation)
    return Side(selector=next(iter(commits), newest.invocation), name=_name_build(newest), path=path, results=results)


def _load_release(sources: DataSources, name: str, invocations: Sequence[PastInvocation]) -> Side:
    key, branches = sources.builds().release_key, sorted({branch_of(past) for past in invocations})
    labels = {(past.subject[key], past.subject.get("branch", "")) for past in invocations}
    results = _load_results(
        sources, [{key: value} | ({"branch": branch} if branch else {}) for value, branch in sorted(labels)]
    )
    where = f" on {format_list(branch or 'no branch' for branch in branches)}" if key != "branch" and any(branches) else ""
    return Side(
        selector=RELEASE_PREFIX + name,
        name=name + where,
        path=urls.invocation_page(invocations[0].invocation),
        results=tuple(result for result in results if branch_of(result) in branches),
    )


def _load_results(sources: DataSources, selections: Sequence[dict[str, str]]) -> tuple[PastScenario, ...]:
    """Load the newest results with any of these labels. A developer's experiments count only if there is nothing else."""
    count = max(_MIN_RESULTS, min(SCENARIO_RESULTS, _RESULTS_PER_SIDE // max(1, len(sources.reader.known()))))
    queries = (ResultQuery(subject=labels, newest=count, invalidated=True) for labels in selections)
    found = {(result.invocation, result.scenario): result for query in queries for result in sources.reader.results(query)}
    committed = [result for result in found.values() if not result.context.is_experiment]
    return newest_of_each(committed or found.values(), count)


def _name_build(invocation: PastInvocation) -> str:
    name, branch = format_build_name(invocation.subject), branch_of(invocation)
    return ", ".join(filter(None, (name + f" on {branch}" * bool(branch), format_minute(invocation.at))))


def _build_default_tables(sources: DataSources) -> list[ComparisonTable]:
    builds, pairs = sources.builds(), []
    if on_branch := builds.on_branch(builds.branch):
        newest = builds.newest_of(on_branch)
        after, earlier = _load_build(sources, newest), [past for past in on_branch if not newest.is_tested_by(past)]
        if earlier:
            previous = builds.newest_of(earlier)
            pairs.append(("The previous build and the newest build", _load_build(sources, previous), after))
            if not (_has_passed(previous) or _has_passed(newest)) and (good := _find_passed_build(sources, earlier)):
                pairs.append(("The last build that passed and the newest build", _load_build(sources, good), after))
    releases = [_load_release(sources, *entry) for entry in islice(builds.by_release(builds.release_key).items(), 2)]
    if len(releases) == 2:
        pairs.append(("The previous release and the newest release", releases[1], releases[0]))
    return [_build_table(*pair, max_bytes=_MAX_ROWS_BYTES // len(pairs)) for pair in pairs]


def _has_passed(build: Build) -> bool:
    return all(past.verdict == "pass" for past in build.invocations)


def _find_passed_build(sources: DataSources, invocations: Sequence[PastInvocation]) -> Build | None:
    bad = {past.subject.get("commit", past.invocation) for past in invocations if past.verdict != "pass"}
    good = [past for past in invocations if past.subject.get("commit", past.invocation) not in bad]
    return sources.builds().newest_of(good) if good else None


def _build_table(title: str, before: Side, after: Side, *, max_bytes: int) -> ComparisonTable:
    rows = compare_results(before.results, after.results)
    shown = sum(total <= max_bytes for total in accumulate(_ROW_BYTES + 6 * len(row.scenario + row.objective) for row in rows))
    words = {"worse": "worse", "better": "better", "unknown": "not comparable", "same": "without a measurable change"}
    counts = {word: sum(row.direction == direction for row in rows) for direction, word in words.items()}
    sentence = ", ".join(f"{count} {word}" for word, count in counts.items() if count) or "neither side has a result"
    return ComparisonTable(
        title=title, before=before, after=after, rows=rows[:shown], omitted=len(rows) - shown, sentence=sentence
    )


def _suggest(sources: DataSources) -> Iterator[tuple[str, str]]:
    """Yield selectors for the form, with their descriptions. Any other commit can be typed."""
    builds = sources.builds()
    yield from ((RELEASE_PREFIX + name, f"release {name}") for name in islice(builds.by_release(builds.release_key), 50))
    newest = {past.subject.get("commit") or past.invocation: past for past in reversed(builds.invocations)}
    for selector, past in sorted(newest.items(), key=lambda entry: -entry[1].at)[:_SUGGESTED_BUILDS]:
        yield selector, _name_build(past)


def _load_chart(sources: DataSources, side: Side, page_path: str) -> RunPage:
    (result,) = side.results
    with sources.opened(result.invocation) as (results, missing):
        return build_run_page(result, result.runs[0], results, page_path=page_path, missing=missing)
