"""Tests phase spans in journals with the short delays that real runs have between entries."""

import pytest

from meshkit_chaos.faults import Kill, Start
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.objectives.stay_phases import find_phase_spans

MS = 10**6


@pytest.mark.parametrize("delay", [1, 20, 200])
def test_the_wait_after_a_restart_is_its_hold_with_or_without_stalls(delay):
    """The revert intent is written a few ms after its phase starts, and that gap does not count as the hold."""
    calls, members = (Kill("m1"), Start("m1")), ("m1",)
    events = [
        (0, ev.PhaseEntered(phase="inject")),
        (3, ev.FaultIntended(node="a", fault="restart", members=members, calls=calls, undo=calls[1:], deadline=0)),
        (150, ev.FaultInjected(node="a")),
        (155, ev.PhaseEntered(phase="revert")),
        (156 + delay, ev.RevertIntended(node="a", members=members, calls=calls[1:], deadline=0)),
        (390, ev.RevertDone(node="a")),
        (400, ev.PhaseEntered(phase="hold")),
        (4400, ev.PhaseEntered(phase="settle")),
    ]
    record = Record(entries=tuple(ev.Entry(seq=seq, t=at * MS, event=event) for seq, (at, event) in enumerate(events)))
    assert [span.end for span in find_phase_spans(record, "hold")] == [4400 * MS]
    assert [span.end for span in find_phase_spans(record, "hold", without_stalls=True)] == [4400 * MS]
