"""Findings for runs without faults, which replace the finding that a fault took effect.

A scenario without faults requires no steady state, because its purpose is to measure how steady the system is.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.journal.record import Record, fault_windows
from meshkit_chaos.judge.assumptions import assumption
from meshkit_chaos.judge.phrases import listed, say
from meshkit_chaos.judge.spans import spans_of
from meshkit_chaos.judge.struck import struck
from meshkit_chaos.judge.verdict import Finding

LEFT_ALONE: Final = "left-alone"
"""The id of the finding for a run without faults."""


def left_alone(record: Record) -> bool:
    """Return whether the scenario has no faults and none was injected."""
    started = record.started
    return started is not None and started.plan.scenario.quiet and started.plan.quiet and not fault_windows(record)


def watched_alone(record: Record) -> Iterator[Finding]:
    """Yield a finding on how long the system was observed without faults. It is inconclusive if no wait began."""
    spans = spans_of(record, "hold")
    evidence = tuple(span.seq for span in spans)
    if spans:
        lasted = say(sum(span.end - span.start for span in spans))
        yield assumption(LEFT_ALONE, "pass", f"the system was observed without faults for {lasted}", evidence)
    else:
        yield assumption(LEFT_ALONE, "inconclusive", "the run ended before its observation period")


def left_out(record: Record) -> Iterator[Finding]:
    """Yield a finding that lists the faults that a control run left out. It is inconclusive if it reached none."""
    windows = struck(record)
    evidence = tuple(seq for window in windows for seq in window.seqs)
    if windows:
        told = listed(dict.fromkeys(f"{window.fault} ({window.node})" for window in windows))
        yield assumption(LEFT_ALONE, "pass", f"this is a control run: {told} was not injected", evidence)
    else:
        yield assumption(LEFT_ALONE, "inconclusive", "the control run ended before the time of the first fault")
