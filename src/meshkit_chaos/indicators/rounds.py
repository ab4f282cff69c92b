"""Checks of whether a round is complete: which members a fault made unavailable, and which data is missing."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.faults import CATALOGUE, Start
from meshkit_chaos.indicators.facts import Facts
from meshkit_chaos.indicators.inputs import SCRAPE
from meshkit_chaos.journal.record import FaultWindow
from meshkit_chaos.journal.samples import Round
from meshkit_chaos.promql import Evaluator, Export, Storage

_FEW: Final = 3
_MAYBE_SLOW: Final = ("no whole answer within", "its scrape failed (up is not 1)")
"""The prefixes of the recorded causes for a timeout, and for a failed scrape by a Prometheus."""


def overlaps(window: FaultWindow, start: int, end: int) -> bool:
    """Return whether a fault was active at any time from ``start`` to ``end``, from its intent to its finished revert."""
    return window.intended <= end and (window.reverted is None or window.reverted >= start)


def held_during(windows: tuple[FaultWindow, ...], start: int, end: int) -> frozenset[str]:
    """Return the members that a fault made unavailable at any time from ``start`` to ``end``.

    Network faults do not count, because sampling bypasses them. A member that does not respond under one is still unknown.
    """
    return frozenset(
        member for window in windows if window.silences and overlaps(window, start, end) for member in window.members
    )


def absent_in(windows: tuple[FaultWindow, ...], a_round: Round) -> frozenset[str]:
    """Return the members whose lack of a response in a round is explained by a fault.

    A member that times out under a stress fault, such as CPU pressure, does not count. It may still be the leader, or be
    unhealthy.
    """
    slow = {member for member, cause in a_round.failed.items() if cause.startswith(_MAYBE_SLOW)}
    stopping = tuple(window for window in windows if window.fault not in CATALOGUE or not CATALOGUE[window.fault].strains)
    return (held_during(windows, a_round.start, a_round.end) - slow) | held_during(stopping, a_round.start, a_round.end)


def silence(a_round: Round, held: frozenset[str]) -> str:
    """Return why a round is no evidence, or "": its source flagged it, or a member that should respond did not.

    Every member counts, whichever series the query reads, because the missing member may be the one that violates the
    threshold.
    """
    if a_round.doubt or not a_round.failed:
        return a_round.doubt
    if a_round.source != SCRAPE:  # failed checks are samples, so these are errors of the probe
        return by_cause(a_round.failed, "no result for {members}: {cause}")
    failed = {member: cause for member, cause in a_round.failed.items() if member not in held}
    return "; ".join(f"no metrics from {member}: {cause}" for member, cause in sorted(failed.items()))


def by_cause(causes: Mapping[str, str], form: str) -> str:
    """Group members by their cause of failure, and format the first few groups with ``template``."""
    members: dict[str, list[str]] = {}
    for member, cause in sorted(causes.items()):
        members.setdefault(cause, []).append(member)
    return "; ".join(form.format(members=_first_few(names), cause=cause) for cause, names in list(members.items())[:_FEW])


def _first_few(names: list[str]) -> str:
    """Join the first few names, and append how many more there are."""
    return ", ".join(names[:_FEW]) + (f" and {len(names) - _FEW} more" if len(names) > _FEW else "")


def restarted_during(windows: tuple[FaultWindow, ...], start: int, end: int) -> frozenset[str]:
    """Return the members whose process is restarted by a fault active in the period, which resets their counters."""
    return frozenset(
        call.member for window in windows if overlaps(window, start, end) for call in window.undo if isinstance(call, Start)
    )


class Attendance:
    """A check that members still export the metrics they did in the baseline. Pass it each round once, oldest first.

    A member that omits a metric is treated like one that does not respond, because it may be the one that violates the
    threshold. Metrics that first appear after the baseline are not required. ``continuous`` skips the check when no series ever
    disappears.
    """

    def __init__(self, evaluator: Evaluator, *, unbroken: bool) -> None:
        self._evaluator, self._unbroken = evaluator, unbroken
        self._expected: set[Export] = set()

    def lack(self, storage: Storage, a_round: Round, facts: Facts) -> str:
        """Describe the baseline metrics that responding members no longer export in this round; empty if none."""
        begun, ended = facts.baseline
        if self._unbroken or a_round.start < begun or a_round.doubt:
            return ""
        now = self._evaluator.exported(storage, a_round.tick)
        if a_round.end <= ended:
            self._expected |= now
        if self._expected <= now:
            return ""
        held = held_during(facts.windows, a_round.start, a_round.end)
        restarted = restarted_during(facts.windows, ended, a_round.end)
        return self._evaluator.inputs.gone(self._expected, now, held=held | a_round.failed.keys(), restarted=restarted)
