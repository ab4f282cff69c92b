"""Determines the time spans of each phase as ``stay`` objectives define them.

A rolling injection lasts until its last member is back, and a hold lasts only while a fault is active.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.record import FaultWindow, PhaseSpan, Record, phase_spans
from meshkit_chaos.judge.struck import struck
from meshkit_chaos.slo import PhaseName


def spans_of(record: Record, during: PhaseName | None, *, without_stalls: bool = False) -> tuple[PhaseSpan, ...]:
    """Return the time spans of the phase ``during``, as ``stay`` objectives define it.

    The injection of a rolling fault lasts until its last member is back. A wait without an active fault counts as a hold only
    if the run never held a fault. A hold continues while another fault is injected or reverted. With ``without_stalls``, each
    phase begins as early as it might have without runner stalls.
    """
    phases = _without_stalls(record, during) if without_stalls else phase_spans(record)
    spans = tuple(span for span in phases if span.phase == during and span.end > span.start)
    if during == "inject":
        return _joined([*spans, *_turns(record)])
    if during == "hold":
        return _holding(record, phases) if _holding(record, phase_spans(record)) else spans
    return spans


def idle_waits(record: Record) -> tuple[PhaseSpan, ...]:
    """Return the parts of waits that belong to no phase, because no fault was active."""
    covered = _joined([*spans_of(record, "hold"), *spans_of(record, "inject")])
    waits = [span for span in phase_spans(record) if span.phase == "hold"]
    if not waits:
        return ()
    starts, ends = [waits[0].start, *(span.end for span in covered)], [*(span.start for span in covered), waits[-1].end]
    return tuple(_within(waits, [replace(waits[0], start=start, end=end) for start, end in zip(starts, ends, strict=True)]))


def _holding(record: Record, phases: Sequence[PhaseSpan]) -> tuple[PhaseSpan, ...]:
    """Return the time in which a fault was held: during waits, or while another fault was injected or reverted."""
    waits = [span for span in phases if span.phase == "hold"]
    held = _joined([*_held(record), *_turns(record)])
    acting = [replace(span, phase="hold") for span in phases if _overlaps_faults(record, span)]
    return _joined([*_within(waits, held), *_within(acting, _joined(_in_force(record)))])


def _without_stalls(record: Record, during: PhaseName | None) -> list[PhaseSpan]:
    """Return the phases with their boundaries moved to where they might have been without runner stalls.

    An injection or revert ends when the runner sees its acknowledgement, so a stall delays the next phase. A stall that is too
    short to be recorded can explain an action that took no longer than that.
    """
    stalls = [(event.since - ev.STALL_CHECK_NS, entry.t) for entry, event in record.of(ev.RunnerStalled)]
    phases = list(phase_spans(record))
    for place, span in enumerate(phases[:-1]):
        if span.phase in {"inject", "revert"}:
            stalled = sum(max(0, min(end, span.end) - max(start, span.start)) for start, end in stalls)
            if span.phase != during and span.end - span.start - stalled <= ev.UNRECORDED_STALL_NS:
                stalled = span.end - span.start
            border = max(span.start + 1, span.end - stalled) if stalled else span.end
            phases[place], phases[place + 1] = replace(phases[place], end=border), replace(phases[place + 1], start=border)
    return phases


def _joined(spans: Iterable[PhaseSpan]) -> tuple[PhaseSpan, ...]:
    """Merge spans that overlap or touch, and return them sorted."""
    joined: list[PhaseSpan] = []
    for span in sorted(spans, key=lambda one: one.start):
        if joined and span.start <= joined[-1].end:
            joined[-1] = replace(joined[-1], end=max(joined[-1].end, span.end))
        else:
            joined.append(span)
    return tuple(joined)


def _within(spans: Sequence[PhaseSpan], others: Sequence[PhaseSpan]) -> Iterator[PhaseSpan]:
    """Yield the parts of ``spans`` that also lie within ``others``."""
    for span in spans:
        for other in others:
            start, end = max(span.start, other.start), min(span.end, other.end)
            if end > start:
                yield replace(span, start=start, end=end)


def _held(record: Record) -> Iterator[PhaseSpan]:
    """Yield each fault's span from its intent to the start of its revert, or to the end of the record."""
    last = record.entries[-1].t if record.entries else 0
    for window in struck(record):
        end = last if window.revert_intended is None else window.revert_intended
        yield PhaseSpan(phase="hold", start=window.intended, end=end, seq=window.seqs[0])


def _overlaps_faults(record: Record, span: PhaseSpan) -> bool:
    """Return whether a phase injects or reverts one fault while another fault is active."""
    there = (one for one in struck(record) if one.intended < span.end and (one.reverted is None or one.reverted > span.start))
    return span.phase in {"inject", "revert"} and sum(1 for _ in there) > 1


def _in_force(record: Record) -> Iterator[PhaseSpan]:
    """Yield each lasting fault's span from the end of its injection to the start of its revert."""
    for window in struck(record):
        if not window.restarts and window.injected is not None and window.revert_intended is not None:
            yield PhaseSpan(phase="hold", start=window.injected, end=window.revert_intended, seq=window.seqs[0])


def _turns(record: Record) -> Iterator[PhaseSpan]:
    """Yield each rolling fault's span from its first intent until its last target is back, including pauses."""
    several: dict[str, list[FaultWindow]] = {}
    for window in struck(record):
        if window.fault in CATALOGUE and CATALOGUE[window.fault].in_turn:
            several.setdefault(window.node.rpartition(".")[0], []).append(window)
    for windows in several.values():
        end = max(window.reverted or window.injected or window.intended for window in windows)
        if end > windows[0].intended:
            yield PhaseSpan(phase="inject", start=windows[0].intended, end=end, seq=windows[0].seqs[0])
