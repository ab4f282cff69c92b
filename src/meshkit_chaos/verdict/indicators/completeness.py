"""Checks of whether a round is complete: which members a fault made unavailable, and which data is missing."""

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.faults import CATALOGUE, Start
from meshkit_chaos.slo.promql import Evaluator, Export, Storage
from meshkit_chaos.verdict.indicators.journal_facts import JournalFacts
from meshkit_chaos.verdict.indicators.sources import SCRAPE
from meshkit_chaos.verdict.journal.record import FaultWindow
from meshkit_chaos.verdict.journal.samples import Round

_MAX_LISTED: Final = 3
_POSSIBLE_TIMEOUT_CAUSES: Final = ("no whole answer within", "its scrape failed (up is not 1)")
"""The prefixes of the recorded causes for a timeout, and for a failed scrape by a Prometheus."""


def is_active_during(window: FaultWindow, start: int, end: int) -> bool:
    """Return whether a fault was active at any time from ``start`` to ``end``, counting its injection and its revert."""
    return window.intended <= end and (window.reverted is None or window.reverted >= start)


def unavailable_during(windows: tuple[FaultWindow, ...], start: int, end: int) -> frozenset[str]:
    """Return the members that a fault made unavailable at any time from ``start`` to ``end``.

    Network faults do not count, because sampling bypasses them. A member that does not respond under one is still unknown.
    """
    return frozenset(
        member
        for window in windows
        if window.silences and is_active_during(window, start, end)
        for member in window.affected_at(start)
    )


def expected_absent_members(windows: tuple[FaultWindow, ...], a_round: Round) -> frozenset[str]:
    """Return the members whose failure to answer in a scrape round is explained by an active fault.

    A member that times out under a stress fault, such as CPU pressure, does not count. It may still be the leader, or be
    unhealthy. The same holds for a member that the scenario allows to exit.
    """
    slow = {member for member, cause in a_round.failed.items() if cause.startswith(_POSSIBLE_TIMEOUT_CAUSES)}
    stopping = tuple(window for window in windows if window.fault not in CATALOGUE or not CATALOGUE[window.fault].strains)
    may_exit = {member for window in windows if window.intended <= a_round.end for member in window.may_exit}
    return ((unavailable_during(windows, a_round.start, a_round.end) | may_exit) - slow) | unavailable_during(
        stopping, a_round.start, a_round.end
    )


def explain_incomplete_round(a_round: Round, unavailable: frozenset[str]) -> str:
    """Return why a scrape or probe round is too incomplete to evaluate, or an empty string if it is usable.

    Either its source flagged it as unreliable, or a member that is not expected to be ``unavailable`` did not respond. Every
    member counts, whichever series the query reads, because the missing member may be the one that violates the threshold.
    """
    if a_round.doubt or not a_round.failed:
        return a_round.doubt
    if a_round.source != SCRAPE:  # failed checks are samples, so these are errors of the probe
        return format_by_cause(a_round.failed, "no result for {members}: {cause}")
    failed = {member: cause for member, cause in a_round.failed.items() if member not in unavailable}
    return "; ".join(f"no metrics from {member}: {cause}" for member, cause in sorted(failed.items()))


def format_by_cause(causes: Mapping[str, str], template: str) -> str:
    """Group members by their cause of failure, and format the first few groups with ``template``."""
    members: dict[str, list[str]] = {}
    for member, cause in sorted(causes.items()):
        members.setdefault(cause, []).append(member)
    return "; ".join(
        template.format(members=_format_first_few(names), cause=cause) for cause, names in list(members.items())[:_MAX_LISTED]
    )


def _format_first_few(names: list[str]) -> str:
    """Join the first few names, and append how many more there are."""
    return ", ".join(names[:_MAX_LISTED]) + (f" and {len(names) - _MAX_LISTED} more" if len(names) > _MAX_LISTED else "")


def restarted_during(windows: tuple[FaultWindow, ...], start: int, end: int) -> frozenset[str]:
    """Return the members whose process is restarted by a fault active in the period, which resets their counters."""
    return frozenset(
        call.member
        for window in windows
        if is_active_during(window, start, end)
        for call in window.undo
        if isinstance(call, Start)
    )


class ExportTracker:
    """Checks that members still export the metrics that they exported before the first fault (in the baseline).

    Pass it each scrape round once, oldest first. A member that omits a metric is treated like one that does not respond,
    because it may be the one that violates the threshold. Metrics that first appear after the baseline are not required.
    ``continuous`` skips the check when no series ever disappears.
    """

    def __init__(self, evaluator: Evaluator, *, continuous: bool) -> None:
        self._evaluator, self._continuous = evaluator, continuous
        self._expected: set[Export] = set()

    def describe_missing(self, storage: Storage, a_round: Round, facts: JournalFacts) -> str:
        """Describe the metrics that responding members exported before the first fault but not in this scrape round.

        Return an empty string if there are none.
        """
        begun, ended = facts.baseline
        if self._continuous or a_round.start < begun or a_round.doubt:
            return ""
        exported = self._evaluator.exported_metrics(storage, a_round.tick)
        if a_round.end <= ended:
            self._expected |= exported
        if self._expected <= exported:
            return ""
        unavailable = unavailable_during(facts.windows, a_round.start, a_round.end)
        restarted = restarted_during(facts.windows, ended, a_round.end)
        return self._evaluator.inputs.gone(
            self._expected, exported, unavailable=unavailable | a_round.failed.keys(), restarted=restarted
        )
