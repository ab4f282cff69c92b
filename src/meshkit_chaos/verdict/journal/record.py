"""The record of a completed run, and the phases, fault windows and gateway outages that it shows."""

import dataclasses
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, Literal, cast

from msgspec import Struct
from msgspec.structs import replace

from meshkit_chaos.faults import CATALOGUE, LeverCall, Start
from meshkit_chaos.faults.actions import SelectVersion, find_lasting_call
from meshkit_chaos.slo import PhaseName
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.events import GatewaySlow, ProblemNoted
from meshkit_chaos.verdict.journal.requests import LoadRequest
from meshkit_chaos.verdict.journal.samples import Samples

CauseKind = Literal["setup", "silence", "load", "election", "overrun"]


@dataclass(frozen=True, slots=True)
class Cause:
    """Trouble in the test setup that applied from ``start`` to ``end``, and can have cost the system up to ``cost`` ns.

    Its ``kind`` is ``silence`` if a busy machine kept members from answering, ``load`` if it may have slowed members that
    did answer, ``election`` if a stall may have started one, and ``overrun`` if it only made a fault last longer.
    """

    start: int
    end: int
    cost: int
    reason: str
    kind: CauseKind = "setup"
    hint: str = ""

    @classmethod
    def lasting(cls, start: int, end: int, reason: str, kind: CauseKind = "setup", hint: str = "") -> Cause:
        """Return a cause that can have cost all of the time in which it applied."""
        return cls(start, end, end - start, reason, kind, hint)


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """The journal entries and samples of one run.

    ``damage``: messages about the parts that could not be read. ``digest``: the SHA-256 of the journal's bytes. ``excused``:
    the ticks at which bad samples count as unknown; the evaluation sets these, and they are not recorded. ``histories``: each
    workload's operations, in Jepsen's JSON shape. ``requests``: each request load's outcomes, ordered by their start.
    """

    entries: tuple[ev.Entry, ...]
    samples: Samples = field(default_factory=Samples)
    histories: Mapping[str, bytes] = field(default_factory=dict)
    requests: Mapping[str, Sequence[LoadRequest]] = field(default_factory=dict)
    damage: tuple[str, ...] = ()
    digest: str = ""
    excused: frozenset[int] = frozenset()
    _cache: dict[str, object] = field(default_factory=dict, init=False, repr=False, compare=False)

    def cached[T](self, key: str, compute: Callable[[], T]) -> T:
        """Return the value cached under ``key``, computing it on first use. It must depend only on the record and the key."""
        if key not in self._cache:
            self._cache[key] = compute()
        return cast("T", self._cache[key])

    def of[E](self, event_type: type[E]) -> Iterator[tuple[ev.Entry, E]]:
        """Yield (entry, event) for every journal entry whose event has the given type."""
        for entry in self.entries:
            if isinstance(entry.event, event_type):
                yield entry, entry.event

    def first[E](self, event_type: type[E]) -> tuple[ev.Entry, E] | None:
        """Return the first (entry, event) with the given event type, or None."""
        return next(self.of(event_type), None)

    def last[E](self, event_type: type[E]) -> tuple[ev.Entry, E] | None:
        """Return the last (entry, event) with the given event type, or None."""
        found = None
        for pair in self.of(event_type):
            found = pair
        return found

    @property
    def started(self) -> ev.RunStarted | None:
        """The ``run.started`` event, or None if the journal does not begin with one."""
        head = self.entries[0].event if self.entries else None
        return head if isinstance(head, ev.RunStarted) else None

    @property
    def crashed(self) -> bool:
        """Whether the journal does not end with ``run.finished``."""
        return not (self.entries and isinstance(self.entries[-1].event, ev.RunFinished))


def without_later_recovery(record: Record) -> Record:
    """Return a finished run's record as its runner left it, before ``recover`` added a cleanup. Others are unchanged."""
    for index, (entry, following) in enumerate(pairwise(record.entries)):
        if isinstance(entry.event, ev.RunFinished) and isinstance(following.event, ev.WriterChanged):
            return dataclasses.replace(record, entries=record.entries[: index + 1])
    return record


@dataclass(frozen=True, slots=True, kw_only=True)
class PhaseSpan:
    """The period of one phase of a run, in monotonic ns. A phase that never ended lasts until the last journal entry."""

    phase: PhaseName
    start: int
    end: int
    seq: int


def phase_spans(record: Record) -> tuple[PhaseSpan, ...]:
    """Return the phases of a run in order. A phase may occur more than once (hold, inject, hold).

    Only the last baseline counts as one. Earlier baselines were not steady, and count as waiting for prerequisites.
    """
    entered: list[tuple[ev.Entry, PhaseName]] = [(entry, event.phase) for entry, event in record.of(ev.PhaseEntered)]
    baselines = [index for index, (_, phase) in enumerate(entered) if phase == "baseline"]
    for index in baselines[:-1]:
        entered[index] = (entered[index][0], "prerequisites")
    if not entered:  # the record ends before its first phase
        return ()
    ends = [entry.t for entry, _ in entered[1:]] + [record.entries[-1].t if record.entries else 0]
    return tuple(
        PhaseSpan(phase=phase, start=entry.t, end=end, seq=entry.seq) for (entry, phase), end in zip(entered, ends, strict=True)
    )


class FaultWindow(Struct, frozen=True, kw_only=True):
    """The timeline of one fault injection, from its start to the end of its revert. A time is None if it was not reached.

    ``intended`` and ``injected``: when the injection's actions began and were acknowledged. ``revert_intended`` and
    ``reverted``: the same for the revert. An action that starts a member returns only once the member is ready, so ``acted``
    and ``undone`` are when its process was running; recovery times are measured from there. ``starts``: the injection itself
    starts members. ``restarts``: it also leaves nothing to revert. ``starting``: the earliest time at
    which they can have started. ``seqs``: the journal entries of this injection.
    """

    node: str
    fault: str
    members: tuple[str, ...]
    undo: tuple[LeverCall, ...]
    deadline: int
    intended: int
    injected: int | None = None
    acted: int | None = None
    revert_intended: int | None = None
    reverted: int | None = None
    undone: int | None = None
    starts: bool = False
    restarts: bool = False
    starting: int | None = None
    version: str = ""
    """The version, "old" or "new", to which an upgrade step moves its member."""
    failed: str = ""
    revert_failed: str = ""
    started_unready: int | None = None
    """When the members were running, if the injection or the revert started them and then failed or had to wait."""
    may_exit: tuple[str, ...] = ()
    moved: tuple[tuple[str, int], ...] = ()
    """The members that a drain evicted and that became ready on another node, each with the time when that was seen."""
    seqs: tuple[int, ...] = ()

    @property
    def outstanding(self) -> bool:
        """Whether the fault may still be active, because no successful revert was recorded."""
        return self.reverted is None

    @property
    def silences(self) -> bool:
        """Whether the fault may stop or pause its members, so that they need not respond. True for an unknown fault."""
        return self.fault not in CATALOGUE or CATALOGUE[self.fault].excuses

    def affected_at(self, time: int) -> tuple[str, ...]:
        """Return the fault's members, except those that were ready on another node by ``time``."""
        if not self.moved:
            return self.members
        back = {member for member, since in self.moved if since <= time}
        return tuple(member for member in self.members if member not in back)


def fault_windows(record: Record) -> tuple[FaultWindow, ...]:
    """Return the injection and revert times of every fault that a run began to inject, in order. The result is cached."""
    return record.cached("fault windows", lambda: _build_fault_windows(record))


def _build_fault_windows(record: Record) -> tuple[FaultWindow, ...]:
    windows: dict[str, FaultWindow] = {}
    finished: dict[str, FaultWindow] = {}
    for entry in record.entries:
        if isinstance(entry.event, ev.WriterChanged) and not finished:  # a cleanup repeats reverts, long after their effect
            finished = {node: window for node, window in windows.items() if not window.outstanding}
        update_fault_windows(windows, entry)
    for node, first in finished.items():
        windows[node] = replace(windows[node], reverted=first.reverted, undone=first.undone, starting=first.starting)
    return tuple(windows.values())


def update_fault_windows(windows: dict[str, FaultWindow], entry: ev.Entry) -> bool:
    """Update the timelines of a run's fault injections in place with one journal entry.

    ``windows`` holds the timelines by plan node. Return whether the entry concerned a fault.
    """
    match entry.event:
        case ev.FaultIntended() as intent:
            windows[intent.node] = _open_window(intent, entry.t)
        case (ev.FaultInjected() | ev.FaultFailed() | ev.RevertIntended() | ev.RevertDone() | ev.RevertFailed()) as event if (
            event.node in windows
        ):
            windows[event.node] = _apply_event(windows[event.node], event, entry.t)
        case ev.EffectObserved(detail=ev.MOVED) as move if move.node in windows:
            windows[move.node] = replace(windows[move.node], moved=(*windows[move.node].moved, (move.member, entry.t)))
        case ev.MembersStarted() as start if start.node in windows:
            windows[start.node] = replace(
                windows[start.node], started_unready=windows[start.node].started_unready or start.running
            )
        case _:
            return False
    node = entry.event.node
    windows[node] = replace(windows[node], seqs=(*windows[node].seqs, entry.seq))
    return True


def _open_window(intent: ev.FaultIntended, t: int) -> FaultWindow:
    """Start the timeline of a fault injection from the event that announced it at time ``t``."""
    starts = any(isinstance(call, Start) for call in intent.calls)
    return FaultWindow(
        node=intent.node,
        fault=intent.fault,
        members=intent.members,
        undo=intent.undo,
        deadline=intent.deadline,
        intended=t,
        may_exit=intent.may_exit,
        starts=starts,
        version=next((call.version for call in intent.calls if isinstance(call, SelectVersion)), ""),
        restarts=starts and find_lasting_call(intent.calls) is None,
    )


_WindowEvent = ev.FaultInjected | ev.FaultFailed | ev.RevertIntended | ev.RevertDone | ev.RevertFailed


def _apply_event(window: FaultWindow, event: _WindowEvent, t: int) -> FaultWindow:
    """Return a fault injection's timeline, updated with a later event about its injection or revert at time ``t``.

    Of several revert attempts, the first start and the last success count.
    """
    match event:
        case ev.FaultInjected():
            return replace(
                window, injected=t, acted=_action_end(event.running, t), starting=event.starting, started_unready=None
            )
        case ev.FaultFailed():
            return replace(window, failed=event.reason, started_unready=event.running)
        case ev.RevertIntended():
            return window if window.revert_intended is not None else replace(window, revert_intended=t)
        case ev.RevertDone():
            running = event.running or (None if window.failed or window.revert_failed else window.started_unready)
            return replace(window, reverted=t, undone=_action_end(running, t), starting=window.starting or event.starting)
        case ev.RevertFailed():
            return replace(window, revert_failed=event.reason, started_unready=window.started_unready or event.running)


def _action_end(running: int | None, acknowledged: int) -> int:
    """Return when an action took effect: when its member was running, if known, and at the latest when acknowledged."""
    return acknowledged if running is None else min(running, acknowledged)


def outstanding_faults(record: Record) -> tuple[FaultWindow, ...]:
    """Return the injections that may still be active, newest first, which is the order in which to revert them."""
    return tuple(reversed([window for window in fault_windows(record) if window.outstanding]))


GATEWAY: Final = "the way to the members"
"""The ``where`` value of a ``problem.noted`` event that reports a gateway outage."""
NOTED_WITHIN_NS: Final = 3 * 10**9
"""How long before it was recorded a gateway outage may have begun."""
PING_INTERVAL_NS: Final = 500 * 10**6
"""The pause between two pings of the gateway."""


def find_gateway_outages(record: Record) -> tuple[Cause, ...]:
    """Return each outage of the gateway. It lasts until the next ping that was answered, or else to the end of the run."""
    answers = [entry.t for entry, _ in record.of(GatewaySlow)]
    return tuple(
        Cause.lasting(
            entry.t - NOTED_WITHIN_NS, next((t for t in answers if t >= entry.t), record.entries[-1].t), event.message
        )
        for entry, event in record.of(ProblemNoted)
        if event.where == GATEWAY
    )


def find_slow_gateway_periods(record: Record) -> list[tuple[int, int]]:
    """Return the start and end of each period in which the gateway may have delayed an action. The periods can overlap.

    The gateway may have been slow from the previous ping to the next, and a request sent at the end is delayed beyond that.
    """
    slow = [
        (entry.t - event.took - PING_INTERVAL_NS, entry.t + PING_INTERVAL_NS + event.took)
        for entry, event in record.of(GatewaySlow)
    ]
    return [*slow, *((outage.start, outage.end) for outage in find_gateway_outages(record))]
