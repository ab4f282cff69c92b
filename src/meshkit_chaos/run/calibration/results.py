"""The result of a calibration, which is printed as JSON or as a table of indicators by outage."""

from collections.abc import Iterator
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.base.formatting import format_count, format_table, format_upper_bound
from meshkit_chaos.run.calibration.outages import Outage
from meshkit_chaos.slo.threshold import Goodness
from meshkit_chaos.verdict.model import DIRTY, FAIL, PASS, UNDECIDED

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


_LABELS: Final[dict[Result, str]] = {
    "expected": "stayed good (expected)",
    "stayed-good": "STAYED GOOD",
    "never-good": "NEVER GOOD",
    "no-data": "NO DATA",
    "inconclusive": "inconclusive",
}


def format_calibration(result: CalibrationResult, *, recover: str) -> str:
    """Format a calibration result for the terminal. ``recover`` is the command that restores a dirty environment."""
    sections = (_format_table(result), _format_details(result), _format_problems(result, recover), [_format_summary(result)])
    return "\n\n".join(filter(None, ("\n".join(section) for section in sections))) + "\n"


def _format_table(result: CalibrationResult) -> Iterator[str]:
    """Yield the lines of a table with one row per indicator and one column per outage."""
    ran = [outage for outage in result.outages if outage.reactions]
    if not ran:
        return
    rows = [["indicator", *(f"{outage.outage} all members" for outage in ran)]]
    rows += [[row[0].indicator, *map(_format_cell, row)] for row in zip(*(outage.reactions for outage in ran), strict=True)]
    yield from format_table(rows, gap=3)


def _format_cell(reaction: Reaction) -> str:
    if reaction.result != "noticed":
        return _LABELS[reaction.result]
    times = {"bad": reaction.bad_after_ms, "unknown": reaction.unknown_after_ms, "good": reaction.good_after_ms}
    changes = sorted((ms, state) for state, ms in times.items() if ms is not None)
    cell = ", ".join(f"{state} within {format_upper_bound(ms * 10**6)}" for ms, state in changes)
    return f"{cell} (bad before)" if reaction.baseline == "bad" else cell


def _format_details(result: CalibrationResult) -> Iterator[str]:
    """Yield the details and hints for each indicator. A finding that is the same in both outages appears once."""
    outages_by_finding: dict[tuple[str, str, str], list[str]] = {}
    for outage in result.outages:
        for reaction in outage.reactions:
            if reaction.detail or reaction.hint:
                finding = (reaction.indicator, reaction.detail or _LABELS[reaction.result], reaction.hint)
                outages_by_finding.setdefault(finding, []).append(outage.outage)
    for (indicator, detail, hint), outages in outages_by_finding.items():
        yield f"{indicator} ({', '.join(outages)}): {detail}"
        if hint:
            yield f"  hint: {hint}"


def _format_problems(result: CalibrationResult, recover: str) -> Iterator[str]:
    """Yield messages about outages that could not be run or rolled back."""
    for outage in result.outages:
        if outage.problem:
            yield f"could not {outage.outage} all members: {outage.problem}"
            yield from _suggest_other_outage(outage, result)
        if outage.dirty:
            yield f"the environment is dirty after the {outage.outage}: {outage.rollback_problem}\n  hint: {recover}"
        elif outage.rollback_problem:
            yield f"note: the members did not recover from the {outage.outage}, and were torn down: {outage.rollback_problem}"


def _suggest_other_outage(failed: OutageResult, result: CalibrationResult) -> Iterator[str]:
    """Yield a hint to calibrate with ``--only`` the kind of outage that worked, if the ``failed`` kind never started."""
    for outage in result.outages:
        if outage.reactions and not failed.record and not outage.dirty:
            yield f"  hint: use --only {outage.outage} to calibrate without it"


def _format_summary(result: CalibrationResult) -> str:
    total = format_count(max(len(outage.reactions) for outage in result.outages), "indicator")
    if result.verdict == "fail":
        return f"✗ Fail: {len(result.blind)} of {total} did not detect the outage: {', '.join(result.blind)}"
    if result.verdict == "inconclusive":
        return "? Inconclusive: the calibration is incomplete"
    return f"✓ Pass: {total} calibrated, none is blind"
