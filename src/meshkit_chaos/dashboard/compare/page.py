"""The Compare page, which compares two invocations, two releases, or two runs with their charts.

``?before=`` and ``?after=`` name an invocation, ``release:NAME`` or ``run:ID``. Without them, the page compares the newest
build with the previous and the last passing build, and the newest release with the previous and the best release.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from meshkit_chaos.dashboard.compare.releases import ReleaseResults, best_of, releases_compared
from meshkit_chaos.dashboard.compare.view import (
    CompareChoice,
    ResultOfRun,
    RunDrawing,
    SideBySide,
    choices,
    invocations_compared,
    only_changed,
    runs_compared,
    shortened,
)
from meshkit_chaos.dashboard.run.page import run_page
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.releases import Release, releases
from meshkit_chaos.dashboard.shared.wording import minute
from meshkit_chaos.dashboard.sources import RECENT_INVOCATIONS, Sources
from meshkit_chaos.history.model import InvocationResults, PastInvocation

RELEASE: Final = "release:"
RUN: Final = "run:"
_LOOKED_AT: Final = 365
"""The number of newest invocations that are searched for releases."""
_CELLS: Final = 2000
"""The approximate number of results to read across all releases."""
_LEAST, _MOST = 5, 60


def compare_text(sources: Sources, here: str, parameters: Mapping[str, str]) -> str:
    """Render the Compare page as HTML, with the requested comparison or else the default comparisons.

    If a requested item does not exist, the page reports that.
    """
    held = sources.reader.newest(RECENT_INVOCATIONS)
    known = _releases(sources)
    before, after = parameters.get("before", ""), parameters.get("after", "")
    shown = _asked(sources, here, before, after, known) if before and after else _usual(sources, here, held, known)
    if not (before and after) and held:  # preselect what is shown
        other = _before(held, _line(held)) or held[-1]
        before, after = other.invocation, held[0].invocation
    named = tuple(
        CompareChoice(
            value=RELEASE + one.name,
            text=f"release {one.name}",
            before=before == RELEASE + one.name,
            after=after == RELEASE + one.name,
        )
        for one in known
    )
    return sources.page(
        "compare.html.j2",
        here=here,
        title="Compare",
        comparisons=shortened(shown),
        choices=(*named, *choices(held, before=before, after=after)),
        served=sources.settings.served,
    )


def _usual(sources: Sources, here: str, held: Sequence[PastInvocation], known: Sequence[Release]) -> tuple[SideBySide, ...]:
    """Build the comparisons shown when none is requested. Only builds on the newest build's branch are compared."""
    newest, line = held[0] if held else None, _line(held)
    other = _before(held, line)
    first = invocations_compared("The newest build and the previous build", *_pair(sources, other, newest), here=here)
    return (first, *_since_it_was_good(sources, here, line, shown=other), *_newest_releases(sources, here, known))


def _line(held: Sequence[PastInvocation]) -> list[PastInvocation]:
    """Return the invocations that are on the same branch as the newest one, which comes first."""
    return [one for one in held if one.subject.get("branch") == held[0].subject.get("branch")]


def _before(held: Sequence[PastInvocation], line: Sequence[PastInvocation]) -> PastInvocation | None:
    """Return the newest earlier invocation on the branch that tested a different build than the newest one."""
    return next((one for one in line if one.at < held[0].at and one.subject != held[0].subject), None)


def _pair(
    sources: Sources, before: PastInvocation | None, after: PastInvocation | None
) -> tuple[InvocationResults | None, InvocationResults | None]:
    """Load the results of two invocations. An invocation that is missing gives None."""
    old, new = (sources.reader.invocation(one.invocation) if one is not None else None for one in (before, after))
    return old, new


def _since_it_was_good(
    sources: Sources, here: str, held: Sequence[PastInvocation], *, shown: PastInvocation | None
) -> tuple[SideBySide, ...]:
    """Compare the newest nightly run with the last one that passed.

    The comparison is only a note if the newest run passed, none passed, or the last pass is the invocation already ``shown``.
    """
    title = "The newest nightly run and the last one that passed"
    if not held:
        return ()
    if held[0].verdict == "pass":
        return (
            SideBySide(
                title=title, sentence=f"the newest nightly run, {minute(held[0].at)}, passed, so there is nothing to compare"
            ),
        )
    good = next((one for one in held if one.verdict == "pass"), None)
    if good is None:
        branch = held[0].subject.get("branch", "")
        of = f" of {branch}" if branch else ""
        return (SideBySide(title=title, sentence=f"none of the newest {len(held)} invocations{of} passed"),)
    if shown is not None and good.invocation == shown.invocation:
        return (SideBySide(title=title, sentence="the last passing run is the previous build, which is compared above"),)
    return (only_changed(invocations_compared(title, *_pair(sources, good, held[0]), here=here)),)


def _newest_releases(sources: Sources, here: str, known: Sequence[Release]) -> tuple[SideBySide, ...]:
    """Compare the newest release with the previous release, and with the best earlier release if that differs."""
    title = "The newest release and the previous release"
    if len(known) < 2:
        return (SideBySide(title=title, sentence="there are fewer than two releases to compare"),)
    several = _of(sources, known)
    shown = [only_changed(releases_compared(title, several[1], several[0], here=here))]
    best = best_of(several[1:])
    if best is not None and best is not several[1]:
        best_title = "The newest release and the best one"
        shown.append(only_changed(releases_compared(best_title, best, several[0], here=here, chosen_of=len(several) - 1)))
    return tuple(shown)


def _asked(sources: Sources, here: str, before: str, after: str, known: Sequence[Release]) -> tuple[SideBySide, ...]:
    """Compare the two releases, runs or invocations that ``before`` and ``after`` name."""
    if before.startswith(RELEASE) and after.startswith(RELEASE):
        found = [next((one for one in known if RELEASE + one.name == name), None) for name in (before, after)]
        old, new = found
        if old is None or new is None:
            return (SideBySide(title="Two releases", sentence="at least one of them was not found"),)
        return (releases_compared("Two releases", *_of(sources, (old, new)), here=here),)
    if before.startswith(RUN) and after.startswith(RUN):
        return (_two_runs(sources, here, before.removeprefix(RUN), after.removeprefix(RUN)),)
    wholes = [sources.reader.invocation(name) for name in (before, after)]
    return (invocations_compared("Two invocations", wholes[0], wholes[1], here=here),)


def _two_runs(sources: Sources, here: str, before: str, after: str) -> SideBySide:
    """Compare two runs, including their charts, or return a note if either does not exist."""
    first, second = _single(sources, before), _single(sources, after)
    if first is None or second is None:
        return SideBySide(title="Two runs", sentence="at least one of them was not found")
    return runs_compared(first, second, tuple(_drawing(sources, here, one) for one in (first, second)), here=here)


def _single(sources: Sources, run: str) -> ResultOfRun | None:
    """Return the run with this id together with its scenario result, or None if it does not exist."""
    invocation = sources.reader.invocation_of_run(run)
    found = sources.reader.invocation(invocation) if invocation is not None else None
    results = found[1] if found is not None else ()
    return next(((result, one) for result in results for one in result.runs if one.run == run), None)


def _drawing(sources: Sources, here: str, single: ResultOfRun) -> RunDrawing:
    """Open the evidence of a run and build its chart for the comparison."""
    result, run = single
    with sources.opened(result.invocation) as (results, missing):
        page = run_page(result, run, results, here=here, missing=missing)
    return RunDrawing(
        name=f"{page.title}, {page.when}",
        href=paths.relative(paths.run(run.run), here=here),
        verdict=run.verdict,
        view=page.view,
        missing=page.missing,
    )


def _releases(sources: Sources) -> tuple[Release, ...]:
    """Load the recent invocations and group them into releases."""
    held = sources.reader.newest(_LOOKED_AT)
    return releases(held, key=sources.release_key(held))


def _of(sources: Sources, several: Sequence[Release]) -> list[ReleaseResults]:
    """Load the newest results of each release. The fewer scenarios there are, the more invocations are read."""
    each = max(_LEAST, min(_MOST, _CELLS // max(1, len(several) * len(sources.reader.known()))))
    names = [[one.invocation for one in release.invocations[:each]] for release in several]
    cells = sources.reader.cells([name for ones in names for name in ones])
    return [
        ReleaseResults(release=release, cells=tuple(cell for cell in cells if cell.invocation in ones))
        for release, ones in zip(several, map(frozenset, names), strict=True)
    ]
