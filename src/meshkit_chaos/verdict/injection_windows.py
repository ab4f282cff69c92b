"""The injection windows that objectives count from, including those that a control run left out."""

from msgspec.structs import replace

from meshkit_chaos.plan.nodes import OmittedFaultNode
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import FaultWindow, Record, fault_windows


def find_injections(record: Record) -> tuple[FaultWindow, ...]:
    """Return a run's injections in order or, for a control run, the injections that it would have made."""
    if record.started is None or not record.started.control:
        return fault_windows(record)
    return record.cached("left out", lambda: tuple(_skipped_injections(record).values()))


def _skipped_injections(record: Record) -> dict[str, FaultWindow]:
    """Build a placeholder for each injection that a control run (a run without its faults) left out, by plan node.

    Each holds the times at which the fault would have been injected and reverted.
    """
    nodes = {node.id: node for node in record.started.plan.nodes} if record.started else {}
    windows: dict[str, FaultWindow] = {}
    for entry, event in record.of(ev.HoldDone):
        node = nodes.get(event.node)
        if not isinstance(node, OmittedFaultNode):
            continue
        if not node.undo:
            windows[node.injection] = _open_skipped_window(node, entry.t, entry.seq)
        elif (window := windows.get(node.injection)) is not None:
            seqs = (*window.seqs, entry.seq)
            windows[node.injection] = replace(window, revert_intended=entry.t, reverted=entry.t, undone=entry.t, seqs=seqs)
    return windows


def _open_skipped_window(node: OmittedFaultNode, t: int, seq: int) -> FaultWindow:
    """Build the placeholder for an injection that a control run (a run without its faults) left out at time ``t``.

    ``seq`` is the number of the journal entry that records the omission.
    """
    return FaultWindow(
        node=node.injection, fault=node.fault, members=(), undo=(), deadline=0, intended=t, injected=t, acted=t, seqs=(seq,)
    )
