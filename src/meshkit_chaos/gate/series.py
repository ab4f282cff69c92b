"""The series of passes that rule 6 still requires of a build, so that a CI job can run them."""

from typing import Annotated, Final

from msgspec import Meta, Struct

from meshkit_chaos.gate.decision.recent_failures import REQUIRED_PASSES, RecentFailures
from meshkit_chaos.gate.decision.waivers import find_waivers
from meshkit_chaos.gate.evidence.gathering import gather_evidence
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.policy.required import Place

_DAY: Final = 86_400 * 10**9


class OpenSeries(Struct, frozen=True, kw_only=True):
    """The passes that a scenario lacks in one place. Times are in ns. If ``file`` is empty, any definition will do."""

    scenario: str
    file: str
    place: Place
    runs: Annotated[int, Meta(ge=1, le=REQUIRED_PASSES)]
    window: Annotated[int, Meta(ge=1, le=_DAY)]
    first_offset: Annotated[int, Meta(ge=0, le=_DAY)] | None


def find_open_series(sources: Sources) -> list[OpenSeries]:
    """Return the series that block the build, longest first. Overrides are ignored, because they expire."""
    found = (
        OpenSeries(
            scenario=case.scenario,
            file=one.slot.defined.file if one.slot.defined and one.slot.is_own_file else "",
            place=one.slot.place,
            runs=one.runs,
            window=one.window,
            first_offset=one.first_offset,
        )
        for case in gather_evidence(sources)[1]
        # No number of passes clears the build's own failure.
        if case.requirement.mode == "blocking" and not any(one.is_failure for one in case.results)
        for one in RecentFailures(case, find_waivers(case, ())).series
    )
    return sorted(found, key=lambda one: one.runs, reverse=True)
