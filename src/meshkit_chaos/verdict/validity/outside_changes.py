"""Finds the changes during a run that were no fault, such as a deployment. Later outages are not blamed on the system."""

from typing import Final

from msgspec import UNSET

from meshkit_chaos.faults import Impose, NamedLever
from meshkit_chaos.plan.nodes import InjectNode
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import NOTED_WITHIN_NS, Cause, Record

_HINT: Final = "use a persistent volume, or no resource limit"


def find_outside_changes(record: Record) -> tuple[Cause, ...]:
    """Return a period from each outside change to the end of the run.

    Custom actions, and systems that fence their members, use the same APIs as an outsider. In runs with either, only the
    tool's own replacement of a member counts.
    """
    steps = {node.id: node.step for node in record.started.plan.nodes if isinstance(node, InjectNode)} if record.started else {}
    may_be_intended = any(
        (intent.node in steps and steps[intent.node].may_exit)
        or any(isinstance(call, Impose) and isinstance(call.condition, NamedLever) for call in intent.calls)
        for _, intent in record.of(ev.FaultIntended)
    )
    return tuple(
        Cause.lasting(one.outside_at - NOTED_WITHIN_NS, record.entries[-1].t, f"{one.where}: {one.message}")
        for _, one in record.of(ev.ProblemNoted)
        if one.outside_at is not UNSET and (one.replaced_at is not UNSET or not may_be_intended)
    )


def find_outside_kills(record: Record) -> tuple[Cause, ...]:
    """Return a period from each signal that ended a member, and that the run did not send, to the end of the run."""
    return tuple(
        Cause.lasting(entry.t - NOTED_WITHIN_NS, record.entries[-1].t, f"{death.member} got a signal that the run did not send")
        for entry, death in record.of(ev.MemberDied)
        if death.exit is not UNSET and death.exit.was_signalled and not death.exit.over_limit
    )


def find_replacements(record: Record, *, only_erasing: bool = False) -> tuple[Cause, ...]:
    """Return a period from each revert that had to replace a member to the end of the run."""
    return tuple(
        Cause.lasting(one.replaced_at, record.entries[-1].t, f"{one.where}: {one.message}", hint=_HINT if one.erased else "")
        for _, one in record.of(ev.ProblemNoted)
        if one.replaced_at is not UNSET and (one.erased or not only_erasing)
    )
