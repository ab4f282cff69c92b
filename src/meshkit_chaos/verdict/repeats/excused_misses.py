"""The rule for clearing an excused miss, which ``run`` and the gate share.

A pass on a busy machine counts although a miss does not, so a system that fails now and then could be retried until it passes.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from meshkit_chaos.verdict.model import Verdict

BUSY_PASSES_NEEDED: Final = 3


class Attempt(NamedTuple):
    """How one run went for one objective. ``offset`` is the injection offset in ns, or 0 if the run had none."""

    offset: int
    passed: bool
    excused: bool
    busy: bool


def uncleared_misses(attempts: Iterable[Attempt]) -> dict[int, int]:
    """Return the offsets at which an objective has an excused miss, each with the number of busy passes that it still needs.

    ``attempts`` are in the order in which they ran. One later pass at that offset on a quiet machine clears a miss, and so do
    three on a busy one. Another excused miss starts the count again.
    """
    needed: dict[int, int] = {}
    for attempt in attempts:
        if attempt.excused:
            needed[attempt.offset] = BUSY_PASSES_NEEDED
        elif attempt.passed and attempt.offset in needed:
            needed[attempt.offset] = needed[attempt.offset] - 1 if attempt.busy else 0
    return {offset: passes for offset, passes in needed.items() if passes > 0}


def has_excused_miss(run: Verdict, objective: str) -> bool:
    """Return whether a run has an excused miss of this objective, or of a check that concerns all, such as a failed start."""
    return any(
        finding.excused and not finding.informational and (finding.id == objective or finding.about != "objective")
        for finding in run.findings
    )
