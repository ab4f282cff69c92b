"""Earlier notifications grouped into threads, with each thread's state, causes and waiting reminders.

A thread on a channel is about a failure cause, a night, the gate or an override. A cause's thread starts with a failure and is
open until its recovery is reported. If the failure returns, the thread starts its next episode.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from msgspec import structs

from meshkit_chaos.notify.decisions.causes import UNPROVEN_KINDS, Cause
from meshkit_chaos.notify.model import Delivery, NotifyAction, Occasion
from meshkit_chaos.slo import Duration

OPENING_OCCASIONS: Final[frozenset[Occasion]] = frozenset({"first-failure", "environment-dirty", "nightly-missing"})
ONGOING_OCCASIONS: Final[frozenset[Occasion]] = frozenset({*OPENING_OCCASIONS, "still-failing", "changed"})


@dataclass(frozen=True)
class Thread:
    """All notifications about one topic, such as a failure cause, on one channel, in order."""

    key: str
    deliveries: tuple[Delivery, ...]

    @cached_property
    def effective(self) -> tuple[Delivery, ...]:
        """The thread's notifications, without those that later ones superseded."""
        return tuple(one for one in self.deliveries if one.state != "superseded")

    @property
    def last(self) -> NotifyAction | None:
        """The thread's newest notification that was not superseded, or None."""
        return self.effective[-1].action if self.effective else None

    @property
    def open(self) -> bool:
        """Whether the thread reports a failure that has not recovered yet."""
        return self.last is not None and self.last.occasion in ONGOING_OCCASIONS

    @cached_property
    def episode(self) -> int:
        """The number of the newest episode (a period from a failure to its recovery), or 0 for an empty thread."""
        return max((one.action.episode for one in self.deliveries), default=0)

    @cached_property
    def now(self) -> tuple[Delivery, ...]:
        """The thread's notifications since its failure last started (the newest episode), including superseded ones."""
        newest = self.episode
        return tuple(one for one in self.deliveries if one.action.episode == newest)

    @property
    def turn(self) -> int:
        """The sequence number for the thread's next notification, counted from 0 since its failure last started."""
        return max((one.action.turn for one in self.now), default=-1) + 1

    @cached_property
    def causes(self) -> tuple[Cause, ...]:
        """Every failure cause that the thread has reported since its failure last started, the thread's own first."""
        return tuple(dict.fromkeys(cause for one in self.now for cause in one.action.causes))

    @cached_property
    def members(self) -> tuple[Cause, ...]:
        """The failure causes reported since the thread's failure last started, without the one that stands for a group."""
        return tuple(cause for cause in self.causes if not cause.storm)

    @cached_property
    def causes_by_scenario(self) -> dict[tuple[str, str], tuple[Cause, ...]]:
        """The thread's individual failure causes by scenario and environment class.

        This is an index for fast lookup, because a group of related failures may have thousands.
        """
        found: dict[tuple[str, str], list[Cause]] = {}
        for cause in self.members:
            found.setdefault((cause.scenario, cause.environment_class), []).append(cause)
        return {scope: tuple(causes) for scope, causes in found.items()}

    @property
    def storm_cause(self) -> Cause | None:
        """The failure signature that stands for a group of related failures (storm), or None if the thread reports no group."""
        return next((cause for cause in self.causes if cause.storm), None)

    @property
    def invocations(self) -> frozenset[str]:
        """The ids of the invocations that the thread has reported since its failure last started."""
        return frozenset(name for one in self.now for name in one.action.invocations)

    def covers(self, invocation: str) -> bool:
        """Return whether any notification of this thread reports the results of the invocation with this id."""
        return any(invocation in one.action.invocations for one in self.deliveries)

    @property
    def branch(self) -> str | None:
        """The branch that the thread reports on, or None if an earlier version created all of its notifications."""
        return next((one.action.branch for one in reversed(self.deliveries) if one.action.branch is not None), None)

    @property
    def environments(self) -> tuple[str, ...]:
        """The environment that the thread reports on, then the project's others. Empty if environments share the thread."""
        return next((one.action.environments for one in reversed(self.now) if one.action.environments), ())

    @property
    def named_branch(self) -> str:
        """The git branch named in the first message since the thread's failure last started, or ""."""
        first = self.now[0].action.message.facts if self.now else ()
        return next((fact.value for fact in first if fact.label == "branch"), "")

    @property
    def failed_at(self) -> int:
        """The time of the latest failure that the thread has reported since it last (re)opened, in wall-clock ns, or 0."""
        return max((one.action.ticket.failed_at for one in self.now if one.action.ticket), default=0)

    @property
    def waiting(self) -> tuple[NotifyAction, ...]:
        """The thread's "still failing" reminders that are queued and not yet attempted, which a newer one can replace."""
        return tuple(
            one.action
            for one in self.now
            if one.state == "pending" and not one.attempts and one.action.occasion == "still-failing"
        )

    @property
    def named_clusters(self) -> list[tuple[str, ...]]:
        """The failing clusters that each message of this episode names, apart from reminders that are still waiting."""
        waiting = {one.key for one in self.waiting}
        return [one.action.clusters for one in self.now if one.state != "superseded" and one.action.key not in waiting]

    def reports_cause(self, cause: Cause) -> bool:
        """Return whether the thread has reported this failure cause since it last (re)opened.

        All causes of a scenario that are neither a pass nor a fail, such as inconclusive and invalid, count as the same one.
        """
        candidates = self.causes_by_scenario.get((cause.scenario, cause.environment_class), ())
        return cause in candidates or (cause.kind in UNPROVEN_KINDS and any(one.kind in UNPROVEN_KINDS for one in candidates))

    def reported_until_after(self, cause: Cause, at: int) -> bool:
        """Return whether an episode reported a failure cause and is still open, or ended after ``at`` (wall-clock ns)."""
        if self.open and self.reports_cause(cause):
            return True
        ended = {one.action.episode for one in self.deliveries if one.action.occasion == "recovered" and one.action.at > at}
        return any(
            Thread(self.key, tuple(one for one in self.deliveries if one.action.episode == episode)).reports_cause(cause)
            for episode in ended
        )

    def next_due(self, interval: Duration) -> int:
        """Return when the next reminder may be sent, in wall-clock ns. An undeliverable message does not delay it."""
        if self.waiting:
            return min(action.not_before for action in self.waiting)
        effective = [one for one in self.now if one.state != "superseded"]
        if not effective or effective[-1].state == "dead":
            return 0
        last = effective[-1]
        return max(last.action.at, last.action.not_before, last.settled_at or 0) + interval.ns

    def count_reopenings(self, within: Duration) -> int:
        """Count how often in a row the failure returned within ``within`` of having recovered."""
        count, recovered = 0, None
        for delivery in self.effective:
            if delivery.action.occasion == "recovered":
                recovered = delivery.action.at
            elif delivery.action.occasion in OPENING_OCCASIONS and recovered is not None:
                count = count + 1 if delivery.action.at - recovered <= within.ns else 0
                recovered = None
        return count


def group_threads(
    deliveries: Iterable[Delivery], channel: str, *, renames: Mapping[str, str] | None = None
) -> dict[str, Thread]:
    """Group one channel's notifications into threads, by key. ``renames`` maps former scenario ids to current ones."""
    found: dict[str, list[Delivery]] = {}
    for one in deliveries:
        if one.action.channel == channel:
            found.setdefault(one.action.thread, []).append(_apply_renames(one, renames) if renames else one)
    ordered = {
        key: sorted(group, key=lambda one: (one.action.episode, one.action.turn, one.action.at)) for key, group in found.items()
    }
    return {key: Thread(key, tuple(group)) for key, group in ordered.items()}


def has_open_thread(deliveries: Sequence[Delivery]) -> bool:
    """Return whether any channel has been notified of a failure, and not yet of its recovery."""
    channels = {one.action.channel for one in deliveries}
    return any(thread.open for channel in channels for thread in group_threads(deliveries, channel).values())


def _apply_renames(delivery: Delivery, renames: Mapping[str, str]) -> Delivery:
    """Return the delivery with the former scenario ids in its causes replaced by the current ones."""
    causes = tuple(structs.replace(one, scenario=renames.get(one.scenario, one.scenario)) for one in delivery.action.causes)
    return (
        delivery
        if causes == delivery.action.causes
        else structs.replace(delivery, action=structs.replace(delivery.action, causes=causes))
    )


def get_thread(key: str, by_key: dict[str, Thread]) -> Thread:
    """Return the thread with this key, or a new empty thread."""
    return by_key.get(key) or Thread(key, ())
