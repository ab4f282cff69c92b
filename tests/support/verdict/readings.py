"""A short notation for the readings of an indicator."""

from meshkit_chaos.slo import Goodness
from meshkit_chaos.verdict.objectives.estimator import (
    Reading,
    RecoveryQuery,
)

STATES: dict[str, Goodness] = {".": "good", "X": "bad", "?": "unknown"}
BASE_QUERY = RecoveryQuery(
    kind="state", since=0, origin=(0, 2), limit=40, settle=20, watched=60, every=10, until=10_000, ended=0
)


def parse_readings(text: str, *, first: int = -25) -> list[Reading]:
    """Return one reading per character, 10 apart and 4 long. A space is a missing round."""
    ticks = [(first + 10 * place, mark) for place, mark in enumerate(text)]
    return [Reading(tick=tick, start=tick, end=tick + 4, state=STATES[mark], beyond=1.0) for tick, mark in ticks if mark != " "]
