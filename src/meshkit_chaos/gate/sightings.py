"""The search for a scenario's first bad result and last good result, going back from the build under test."""

from __future__ import annotations

from collections.abc import Iterable

from meshkit_chaos.gate.cases import RequiredScenario, simply_good
from meshkit_chaos.gate.decision import Code, Sighting
from meshkit_chaos.history.clusters import series_of
from meshkit_chaos.history.model import PastScenario


def sightings(about: RequiredScenario, code: Code) -> tuple[Sighting | None, Sighting | None]:
    """Return the first bad result of the current streak and the good one before it, in the same class and cluster.

    The branch of the newest result is searched first, and all branches only if the scenario never passed there, so that runs of
    an old release neither end nor precede a streak. If a pass followed the failure, the streak that it ended is used. A
    regression has neither bound, because every run passed. Commits that git shows not to be ancestors of the build are ignored.
    """
    if code == "regression":
        return None, None
    branch = about.newest.subject.get("branch") if about.newest is not None else None
    failed = next((one for one in (*about.own, *about.trail) if one.verdict == "fail"), None)
    series = series_of(failed, about.trail) if failed is not None and code == "failed" else about.trail
    trail = [one for one in series if one in about.own or about.subject.may_descend_from(one)]
    own = _turn(about, code, [one for one in trail if one.subject.get("branch") == branch])
    return own if own[1] is not None else _turn(about, code, trail)


def _turn(about: RequiredScenario, code: Code, trail: Iterable[PastScenario]) -> tuple[Sighting | None, Sighting | None]:
    """Scan results from newest to oldest, and return the first bad result of the streak and the good one before it."""
    first_bad = None
    for result in trail:
        if not simply_good(about, result):
            failed = "fail" in (result.verdict, *result.objectives.values())
            first_bad = _sighting(result) if failed or code != "failed" else first_bad
        elif first_bad is not None or code != "failed":
            return first_bad, _sighting(result)
    return first_bad, None


def _sighting(result: PastScenario) -> Sighting:
    """Return a short reference to a result: its invocation, time, verdict and subject."""
    return Sighting(invocation=result.invocation, at=result.at, verdict=result.verdict, subject=result.subject)
