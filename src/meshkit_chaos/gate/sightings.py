"""Since when a scenario is bad, and when it was good last: looked for back from the build that was asked about. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from meshkit_chaos.gate.cases import RequiredScenario, simply_good
from meshkit_chaos.gate.decision import Code, Sighting
from meshkit_chaos.history.clusters import series_of
from meshkit_chaos.history.model import PastScenario


def sightings(about: RequiredScenario, code: Code) -> tuple[Sighting | None, Sighting | None]:
    """The first bad result of the present streak, and the good one before it; of the scenario in its class and cluster.

    Looked for on the branch of the newest result, and if it never passed there, on any: what an old release does in between
    neither ends a streak nor is what lies before it. Of a failure that a later success followed, the streak that it ended; of
    a comparison neither, as every run passed. Commits that git shows not to be ancestors of the build are left out.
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
    first_bad = None
    for result in trail:
        if not simply_good(about, result):
            failed = "fail" in (result.verdict, *result.objectives.values())
            first_bad = _sighting(result) if failed or code != "failed" else first_bad
        elif first_bad is not None or code != "failed":
            return first_bad, _sighting(result)
    return first_bad, None


def _sighting(result: PastScenario) -> Sighting:
    return Sighting(invocation=result.invocation, at=result.at, verdict=result.verdict, subject=result.subject)
