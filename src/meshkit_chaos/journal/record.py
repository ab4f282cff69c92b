"""A whole record of one run as a value, and the folds that others read it through."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import TypeVar, cast

from msgspec import Struct
from msgspec.structs import replace

from meshkit_chaos.faults import CATALOGUE, LeverCall, Start
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.samples import Samples
from meshkit_chaos.slo import PhaseName

E = TypeVar("E")
T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class Clouded:
    """A spell in which what was bad tells nothing of the mesh, and why."""

    start: int
    end: int
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """``damage``: what could not be read, in plain sentences. ``digest``: SHA-256 of the journal's bytes.

    ``clouded``: spells that a judge looks at in this way; no part of what was recorded.
    """

    entries: tuple[ev.Entry, ...]
    samples: Samples = field(default_factory=Samples)
    damage: tuple[str, ...] = ()
    digest: str = ""
    clouded: tuple[Clouded, ...] = ()
    _known: dict[str, object] = field(default_factory=dict, init=False, repr=False, compare=False)

    def once(self, what: str, work: Callable[[], T]) -> T:
        """What follows from the record and from ``what`` alone, worked out when it is first asked for."""
        if what not in self._known:
            self._known[what] = work()
        return cast("T", self._known[what])

    def of(self, wanted: type[E]) -> Iterator[tuple[ev.Entry, E]]:
        """Every entry whose event is of one kind, with that event."""
        for entry in self.entries:
            if isinstance(entry.event, wanted):
                yield entry, entry.event

    def first(self, wanted: type[E]) -> tuple[ev.Entry, E] | None:
        return next(self.of(wanted), None)

    def last(self, wanted: type[E]) -> tuple[ev.Entry, E] | None:
        found = None
        for pair in self.of(wanted):
            found = pair
        return found

    @property
    def started(self) -> ev.RunStarted | None:
        """The first event, if it is what it must be."""
        head = self.entries[0].event if self.entries else None
        return head if isinstance(head, ev.RunStarted) else None

    @property
    def crashed(self) -> bool:
        return not (self.entries and isinstance(self.entries[-1].event, ev.RunFinished))


@dataclass(frozen=True, slots=True, kw_only=True)
class PhaseSpan:
    """``end`` is the last known instant for a phase that never ended."""

    phase: PhaseName
    start: int
    end: int
    seq: int


def phase_spans(record: Record) -> tuple[PhaseSpan, ...]:
    """Every phase in order; one may come again (hold, inject, hold).

    Of several baselines the last one counts: those before it were not steady, and what was waited for is a prerequisite.
    """
    entered: list[tuple[ev.Entry, PhaseName]] = [(entry, event.phase) for entry, event in record.of(ev.PhaseEntered)]
    begun = [place for place, (_, phase) in enumerate(entered) if phase == "baseline"]
    for place in begun[:-1]:
        entered[place] = (entered[place][0], "prerequisites")
    if not entered:  # a record cut before its first phase
        return ()
    ends = [entry.t for entry, _ in entered[1:]] + [record.entries[-1].t if record.entries else 0]
    return tuple(
        PhaseSpan(phase=phase, start=entry.t, end=end, seq=entry.seq) for (entry, phase), end in zip(entered, ends, strict=True)
    )


class FaultWindow(Struct, frozen=True, kw_only=True):
    """One injection from its intent to the end of its revert; an instant is None where it was not reached.

    ``intended`` and ``injected`` are when its levers were about to be pulled and when they were acknowledged,
    ``revert_intended`` and ``reverted`` the same of the revert. A lever that starts a member returns once that is ready;
    ``acted`` and ``undone`` are when it ran: ``[a0, a1]`` of the estimator end there.
    ``restarts``: the injection itself starts its members again. They did not start before ``starting``.
    ``seqs`` are the journal entries that say so.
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
    restarts: bool = False
    starting: int | None = None
    failed: str = ""
    revert_failed: str = ""
    seqs: tuple[int, ...] = ()

    @property
    def outstanding(self) -> bool:
        """Whether it may still be in force: intended and not known to be undone."""
        return self.reverted is None

    @property
    def silences(self) -> bool:
        """Whether its members may be down or frozen meanwhile, so that their silence is a fact. Of an unknown kind: yes."""
        return self.fault not in CATALOGUE or CATALOGUE[self.fault].excuses


def fault_windows(record: Record) -> tuple[FaultWindow, ...]:
    """Every injection that was intended, in order of intent."""
    return record.once("fault windows", lambda: _fault_windows(record))


def _fault_windows(record: Record) -> tuple[FaultWindow, ...]:
    windows: dict[str, FaultWindow] = {}
    for entry in record.entries:
        note_fault(windows, entry)
    return tuple(windows.values())


def note_fault(windows: dict[str, FaultWindow], entry: ev.Entry) -> bool:
    """Take one more entry into account; whether it says anything of a fault."""
    match entry.event:
        case ev.FaultIntended() as intent:
            windows[intent.node] = _opened(intent, entry.t)
        case (ev.FaultInjected() | ev.FaultFailed() | ev.RevertIntended() | ev.RevertDone() | ev.RevertFailed()) as event if (
            event.node in windows
        ):
            windows[event.node] = _moved(windows[event.node], event, entry.t)
        case _:
            return False
    node = entry.event.node
    windows[node] = replace(windows[node], seqs=(*windows[node].seqs, entry.seq))
    return True


def _opened(intent: ev.FaultIntended, t: int) -> FaultWindow:
    return FaultWindow(
        node=intent.node,
        fault=intent.fault,
        members=intent.members,
        undo=intent.undo,
        deadline=intent.deadline,
        intended=t,
        restarts=any(isinstance(call, Start) for call in intent.calls),
    )


_WindowEvent = ev.FaultInjected | ev.FaultFailed | ev.RevertIntended | ev.RevertDone | ev.RevertFailed


def _moved(window: FaultWindow, event: _WindowEvent, t: int) -> FaultWindow:
    """Apply one later event; of several reverts the first intent and the last success count."""
    match event:
        case ev.FaultInjected():
            return replace(window, injected=t, acted=_by(event.running, t), starting=event.starting)
        case ev.FaultFailed():
            return replace(window, failed=event.reason)
        case ev.RevertIntended():
            return window if window.revert_intended is not None else replace(window, revert_intended=t)
        case ev.RevertDone():
            return replace(window, reverted=t, undone=_by(event.running, t), starting=window.starting or event.starting)
        case ev.RevertFailed():
            return replace(window, revert_failed=event.reason)


def _by(running: int | None, acknowledged: int) -> int:
    return acknowledged if running is None else min(running, acknowledged)


def outstanding(record: Record) -> tuple[FaultWindow, ...]:
    """What may still be broken, newest first: the order in which to undo it."""
    return tuple(reversed([window for window in fault_windows(record) if window.outstanding]))
