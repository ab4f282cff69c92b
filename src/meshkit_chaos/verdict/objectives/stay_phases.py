"""Determines the time spans of each phase as ``stay`` objectives define them.

A rolling injection lasts until its last member is back, and a hold lasts only while a fault is active.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from meshkit_chaos.faults import CATALOGUE, lever_name
from meshkit_chaos.scenario.environment_kinds.registry import KINDS, kind_of
from meshkit_chaos.slo import PhaseName
from meshkit_chaos.verdict.injection_windows import find_injections
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import FaultWindow, PhaseSpan, Record, find_slow_gateway_periods, phase_spans
from meshkit_chaos.verdict.validity.late_steps import covered_time


def find_phase_spans(record: Record, during: PhaseName | None, *, without_stalls: bool = False) -> tuple[PhaseSpan, ...]:
    """Return the time spans of a run's phase ``during``, over which a ``stay`` (availability) objective is evaluated.

    The injection of a rolling fault lasts until its last member is back. A wait without an active fault counts as a hold only
    if the run never held a fault. A hold continues while another fault is injected or reverted. With ``without_stalls``, each
    phase begins as early as it might have without runner stalls or a slow gateway.
    """
    phases = _phases_without_stalls(record, during) if without_stalls else phase_spans(record)
    spans = tuple(span for span in phases if span.phase == during and span.end > span.start)
    if during == "inject":
        return merge_spans([*spans, *_rolling_fault_spans(record)])
    if during == "hold":
        return _hold_spans(record, phases) if _hold_spans(record, phase_spans(record)) else spans
    return spans


def find_rolling_spans(record: Record) -> tuple[PhaseSpan, ...]:
    """Return the time spans of the faults that target members one after another."""
    return merge_spans(_rolling_fault_spans(record))


def find_idle_waits(record: Record) -> tuple[PhaseSpan, ...]:
    """Return the time spans in which a run waited between steps while no fault was active or being injected."""
    covered = merge_spans([*find_phase_spans(record, "hold"), *find_phase_spans(record, "inject")])
    waits = [span for span in phase_spans(record) if span.phase == "hold"]
    if not waits:
        return ()
    starts, ends = [waits[0].start, *(span.end for span in covered)], [*(span.start for span in covered), waits[-1].end]
    return tuple(
        _intersect_spans(waits, [replace(waits[0], start=start, end=end) for start, end in zip(starts, ends, strict=True)])
    )


def _hold_spans(record: Record, phases: Sequence[PhaseSpan]) -> tuple[PhaseSpan, ...]:
    """Return the spans in which a fault was kept active: during waits, or while another was injected or reverted."""
    waits = [span for span in phases if span.phase == "hold"]
    held = merge_spans([*_intended_fault_spans(record), *_rolling_fault_spans(record)])
    acting = [replace(span, phase="hold") for span in phases if _overlaps_faults(record, span)]
    return merge_spans([*_intersect_spans(waits, held), *_intersect_spans(acting, merge_spans(_active_fault_spans(record)))])


def _phases_without_stalls(record: Record, during: PhaseName | None) -> list[PhaseSpan]:
    """Return the phases with their boundaries moved to where they might have been without runner stalls or a slow gateway.

    An injection or revert ends when the runner sees its acknowledgement, so a stall delays the next phase. A stall that is too
    short to be recorded can explain an action that took no longer than that.
    """
    stalls = [(event.since - ev.STALL_CHECK_NS, entry.t) for entry, event in record.of(ev.RunnerStalled)]
    stalls += [*find_slow_gateway_periods(record), *_unreported_exit_periods(record, during)]
    phases = list(phase_spans(record))
    for index, span in enumerate(phases[:-1]):
        if span.phase in {"inject", "revert"}:
            stalled = covered_time(stalls, span.start, span.end)
            if span.phase != during and span.end - span.start - stalled <= ev.UNRECORDED_STALL_NS:
                stalled = span.end - span.start
            border = max(span.start + 1, span.end - stalled) if stalled else span.end
            phases[index], phases[index + 1] = replace(phases[index], end=border), replace(phases[index + 1], start=border)
    return phases


def _unreported_exit_periods(record: Record, during: PhaseName | None) -> Iterator[tuple[int, int]]:
    """Yield the periods in which a fault may have taken a member down before its environment reported that."""
    if record.started is None or record.started.plan.environment.kind not in KINDS:
        return
    late = kind_of(record.started.plan.environment).reports_exits_late
    # A supervisor can replace a single process before its exit is confirmed.
    supervised = {intent.node for _, intent in record.of(ev.FaultIntended) if "hit-process" in map(lever_name, intent.calls)}
    # The injection of a drain is the whole eviction, however early the pod's process exits.
    faults = {"kill", "stop"} if during == "inject" else {"kill", "stop", "drain-node", "zone-outage"}
    for window in find_injections(record):
        if window.fault in faults and (late or window.node in supervised):
            yield window.intended, window.revert_intended or record.entries[-1].t
        elif window.fault == "memory-pressure" and window.injected:  # an OOM kill can delay the check of the limit
            yield window.injected, window.revert_intended or record.entries[-1].t


def merge_spans(spans: Iterable[PhaseSpan]) -> tuple[PhaseSpan, ...]:
    """Merge spans that overlap or touch, and return them sorted."""
    merged: list[PhaseSpan] = []
    for span in sorted(spans, key=lambda one: one.start):
        if merged and span.start <= merged[-1].end:
            merged[-1] = replace(merged[-1], end=max(merged[-1].end, span.end))
        else:
            merged.append(span)
    return tuple(merged)


def _intersect_spans(spans: Sequence[PhaseSpan], others: Sequence[PhaseSpan]) -> Iterator[PhaseSpan]:
    """Yield the parts of ``spans`` that also lie within ``others``."""
    for span in spans:
        for other in others:
            start, end = max(span.start, other.start), min(span.end, other.end)
            if end > start:
                yield replace(span, start=start, end=end)


def _intended_fault_spans(record: Record) -> Iterator[PhaseSpan]:
    """Yield each fault's time span from the start of its injection to the start of its revert, or to the record's end."""
    last = record.entries[-1].t if record.entries else 0
    for window in find_injections(record):
        end = last if window.revert_intended is None else window.revert_intended
        yield PhaseSpan(phase="hold", start=window.intended, end=end, seq=window.seqs[0])


def _overlaps_faults(record: Record, span: PhaseSpan) -> bool:
    """Return whether a phase injects or reverts one fault while another fault is active."""
    active = (
        one
        for one in find_injections(record)
        if one.intended < span.end and (one.reverted is None or one.reverted > span.start)
    )
    return span.phase in {"inject", "revert"} and sum(1 for _ in active) > 1


def _active_fault_spans(record: Record) -> Iterator[PhaseSpan]:
    """Yield each lasting fault's span from the end of its injection to the start of its revert."""
    for window in find_injections(record):
        if not window.restarts and window.injected is not None and window.revert_intended is not None:
            yield PhaseSpan(phase="hold", start=window.injected, end=window.revert_intended, seq=window.seqs[0])


def _rolling_fault_spans(record: Record) -> Iterator[PhaseSpan]:
    """Yield the time span of each fault that targets members one after another, such as a rolling restart.

    It lasts from the first injection until the last target is back, including pauses.
    """
    by_step: dict[str, list[FaultWindow]] = {}
    for window in find_injections(record):
        if window.fault in CATALOGUE and CATALOGUE[window.fault].in_turn:
            by_step.setdefault(window.node.rpartition(".")[0], []).append(window)
    for windows in by_step.values():
        end = max(window.reverted or window.injected or window.intended for window in windows)
        if end > windows[0].intended:
            yield PhaseSpan(phase="inject", start=windows[0].intended, end=end, seq=windows[0].seqs[0])
