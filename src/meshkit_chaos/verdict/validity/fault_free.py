"""Findings for runs without faults, which replace the finding that a fault took effect.

A scenario without faults requires no steady state, because its purpose is to measure how steady the system is.
"""

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.base.formatting import format_duration, format_list
from meshkit_chaos.verdict.injection_windows import find_injections
from meshkit_chaos.verdict.journal.record import Record, fault_windows
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.stay_phases import find_phase_spans
from meshkit_chaos.verdict.validity.checks import assumption_finding

FAULT_FREE_ID: Final = "left-alone"
"""The id of the finding for a run without faults."""


def is_fault_free(record: Record) -> bool:
    """Return whether the scenario has no faults and none was injected."""
    started = record.started
    return started is not None and started.plan.scenario.quiet and started.plan.quiet and not fault_windows(record)


def judge_fault_free_run(record: Record) -> Iterator[Finding]:
    """Yield a finding on how long the system was observed in a scenario without faults.

    It is inconclusive if the run ended before its observation period began.
    """
    spans = find_phase_spans(record, "hold")
    evidence = tuple(span.seq for span in spans)
    if spans:
        lasted = format_duration(sum(span.end - span.start for span in spans))
        yield assumption_finding(FAULT_FREE_ID, "pass", f"the system was observed without faults for {lasted}", evidence)
    else:
        yield assumption_finding(FAULT_FREE_ID, "inconclusive", "the run ended before its observation period")


def judge_control_run(record: Record) -> Iterator[Finding]:
    """Yield a finding that lists the faults that a control run (a copy of a run without its faults) left out.

    It is inconclusive if the run ended before the time of the first fault.
    """
    windows = find_injections(record)
    evidence = tuple(seq for window in windows for seq in window.seqs)
    if windows:
        faults = format_list(dict.fromkeys(f"{window.fault} ({window.node})" for window in windows))
        yield assumption_finding(FAULT_FREE_ID, "pass", f"this is a control run: {faults} was not injected", evidence)
    else:
        yield assumption_finding(FAULT_FREE_ID, "inconclusive", "the control run ended before the time of the first fault")
