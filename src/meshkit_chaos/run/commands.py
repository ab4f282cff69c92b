"""What the machine tells the engine to do, and what the engine tells the machine besides journal events. All values."""

from __future__ import annotations

from msgspec import Struct

from meshkit_chaos.journal import events as ev


class Write(Struct, frozen=True):
    """Put an event that the machine decided into the journal."""

    event: ev.AnyEvent


class Deploy(Struct, frozen=True):
    pass


class CheckPrerequisites(Struct, frozen=True):
    pass


class CheckSteadyState(Struct, frozen=True):
    """Look back over the baseline, which began at ``since``: now, or at ``until``, or before that once it was not steady."""

    since: int
    until: int = 0


class AwaitSteadyState(Struct, frozen=True):
    """Wait until every indicator of the steady state is good again, for so many ns at most."""

    within: int


class TakeFingerprint(Struct, frozen=True):
    """The one before any fault."""


class SetTimer(Struct, frozen=True):
    name: str
    at: int


class Inject(Struct, frozen=True):
    """Resolve the target of the inject node and inject.

    ``held``: members that this fault may not hit. ``under``: those that some fault holds already. ``free``: how many more than
    those the blast radius still allows.
    """

    node: str
    free: int
    held: frozenset[str]
    under: frozenset[str] = frozenset()


class Adjust(Struct, frozen=True):
    """Change a held injection as the adjust node says."""

    node: str


class AwaitCondition(Struct, frozen=True):
    node: str


class AwaitSettled(Struct, frozen=True):
    """Fire the timer ``settled`` early, once every indicator was seen to have settled in a round from ``after`` on."""

    after: int


class StopActing(Struct, frozen=True):
    """Cancel everything in flight but reverts, and say ``ActingStopped`` when it has ended."""


class Revert(Struct, frozen=True):
    """Undo one injection, named by its inject node. ``at_once``: before anything is looked at or measured."""

    injection: str
    at_once: bool = False


class Verify(Struct, frozen=True):
    """Compare fingerprints and wait for the indicators that the rollback must bring back."""


class LookLast(Struct, frozen=True):
    """Look at the members of a mesh that nothing was done to, once more: nothing is compared, and nothing is waited for."""


class Teardown(Struct, frozen=True):
    pass


class Finish(Struct, frozen=True):
    outcome: ev.Outcome


Command = (
    Write
    | Deploy
    | CheckPrerequisites
    | CheckSteadyState
    | AwaitSteadyState
    | TakeFingerprint
    | SetTimer
    | Inject
    | Adjust
    | AwaitCondition
    | AwaitSettled
    | StopActing
    | Revert
    | Verify
    | LookLast
    | Teardown
    | Finish
)


class Begin(Struct, frozen=True):
    """The first input of every run."""


class TimerFired(Struct, frozen=True):
    name: str


class PrerequisitesSettled(Struct, frozen=True):
    held: bool


class SteadyStateSettled(Struct, frozen=True):
    held: bool


class SteadyAgain(Struct, frozen=True):
    """``held``: whether it was so in time."""

    held: bool


class InjectionSettled(Struct, frozen=True):
    """All effects of an injection were looked at. ``reason`` says why it did not bite; empty when it did."""

    node: str
    reason: str


class ActingStopped(Struct, frozen=True):
    """Whatever could still write an intent has ended; all that it wrote was told before this."""


class LookedLast(Struct, frozen=True):
    """The last look at an untouched mesh is over."""


class RecordLost(Struct, frozen=True):
    """The journal cannot be written any more."""

    reason: str


class EngineFailed(Struct, frozen=True):
    """A command raised what it must not raise: our own error. Treated as an abort."""

    reason: str


Input = (
    Begin
    | TimerFired
    | PrerequisitesSettled
    | SteadyStateSettled
    | SteadyAgain
    | InjectionSettled
    | ActingStopped
    | LookedLast
    | RecordLost
    | EngineFailed
    | ev.AnyEvent
)
