"""The result types of a calibration, which ``calibrate --format json`` prints unchanged."""

from __future__ import annotations

from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.indicator_calibration.outage_scenarios import Outage
from meshkit_chaos.judge.exit_code import DIRTY, FAIL, PASS, UNDECIDED
from meshkit_chaos.slo.threshold import Goodness

Result = Literal["noticed", "expected", "stayed-good", "never-good", "no-data", "inconclusive"]
BLIND: Final[frozenset[Result]] = frozenset({"stayed-good", "never-good", "no-data"})


class Reaction(Struct, frozen=True, kw_only=True):
    """What one indicator did during one outage. ``baseline`` is its state while all members were up.

    The times are upper bounds, counted from the start of the injection. None: the indicator did not change to that state.
    """

    indicator: str
    result: Result
    baseline: Goodness = "unknown"
    bad_after_ms: int | None = None
    unknown_after_ms: int | None = None
    good_after_ms: int | None = None
    detail: str = ""
    hint: str = ""


class OutageResult(Struct, frozen=True, kw_only=True):
    """The result of one outage run. If it did not go as planned, ``problem`` is the reason and ``reactions`` is empty.

    ``record`` is the run's directory, if the run started. ``rollback_problem`` is why the members were not restored. ``dirty``
    is true if they still exist in that state, and need ``recover``.
    """

    outage: Outage
    reactions: tuple[Reaction, ...] = ()
    problem: str = ""
    record: str = ""
    rollback_problem: str = ""
    dirty: bool = False


class CalibrationResult(Struct, frozen=True, kw_only=True):
    """The result of a calibration, which checks that each indicator detects an outage of all members.

    ``blind`` names the indicators that failed this check in at least one outage.
    """

    schema: int = 1
    verdict: Literal["pass", "fail", "inconclusive"]
    blind: tuple[str, ...]
    file: str
    environment: str
    hold_ms: int
    outages: tuple[OutageResult, ...]

    @property
    def exit_code(self) -> int:
        """The command's exit code. A dirty environment takes precedence over the verdict."""
        if any(outage.dirty for outage in self.outages):
            return DIRTY
        return {"pass": PASS, "fail": FAIL, "inconclusive": UNDECIDED}[self.verdict]
