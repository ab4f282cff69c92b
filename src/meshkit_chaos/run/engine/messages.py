"""The commands that the state machine sends to the engine, and its inputs other than journal events."""

from msgspec import Struct

from meshkit_chaos.verdict.journal import events as ev


class Write(Struct, frozen=True):
    """A command to append an event to the journal."""

    event: ev.AnyEvent


class Deploy(Struct, frozen=True):
    """A command to deploy the environment."""


class CheckPrerequisites(Struct, frozen=True):
    """A command to check the scenario's prerequisites."""


class CheckSteadyState(Struct, frozen=True):
    """A command to check that the steady state held during the baseline that began at ``since``.

    The check runs immediately or, if ``until`` is set, at that time or as soon as the steady state is violated.
    """

    since: int
    until: int = 0


class AwaitSteadyState(Struct, frozen=True):
    """A command to wait at most ``within`` ns until every steady-state indicator is good again."""

    within: int


class TakeFingerprint(Struct, frozen=True):
    """A command to record the state of all members before the first fault."""


class SetTimer(Struct, frozen=True):
    """A command to send ``TimerFired`` at the monotonic time ``at``."""

    name: str
    at: int


class Inject(Struct, frozen=True):
    """A command to resolve the target of an inject node and inject its fault.

    ``held``: the members that this fault must not target. ``under``: the members that already have an active fault. ``free``:
    how many more members the blast radius allows.
    """

    node: str
    free: int
    held: frozenset[str]
    under: frozenset[str] = frozenset()


class Adjust(Struct, frozen=True):
    """A command to change the intensity of an active fault, as the given node of the plan specifies."""

    node: str


class AwaitCondition(Struct, frozen=True):
    """A command to wait until an indicator reaches the state that an ``until`` step of the plan requires."""

    node: str


class AwaitSettled(Struct, frozen=True):
    """A command to end the run's final observation (settle phase) early, once every indicator is stable and good.

    The latest sample must have begun at or after ``after`` (monotonic ns).
    """

    after: int


class StopActing(Struct, frozen=True):
    """A command to cancel all running operations except reverts, and to reply with ``ActingStopped``."""


class Revert(Struct, frozen=True):
    """A command to revert the injection of an inject node. With ``at_once``, nothing is observed or measured first."""

    injection: str
    at_once: bool = False


class Verify(Struct, frozen=True):
    """A command to verify the rollback: compare the members with their state before the faults, and await good SLIs."""


class ObserveFinalState(Struct, frozen=True):
    """A command to observe the members one last time in a run without faults, with no comparison to an earlier state."""


class Teardown(Struct, frozen=True):
    """A command to tear down the environment that the run deployed."""


class Finish(Struct, frozen=True):
    """A command to end the run and write its final journal entry."""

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
    | ObserveFinalState
    | Teardown
    | Finish
)


class Begin(Struct, frozen=True):
    """The first input of every run's state machine, which starts the run."""


class TimerFired(Struct, frozen=True):
    """The input that reports that the named timer has expired."""

    name: str


class PrerequisitesResult(Struct, frozen=True):
    """The input that reports whether all prerequisites are met."""

    held: bool


class SteadyStateResult(Struct, frozen=True):
    """The input that reports whether the steady state held during the baseline."""

    held: bool


class SteadyStateWaitResult(Struct, frozen=True):
    """The input that reports whether the steady state returned in time."""

    held: bool


class InjectionResult(Struct, frozen=True):
    """The input that reports whether an injection took effect. ``reason`` is why it did not, or empty."""

    node: str
    reason: str


class ActingStopped(Struct, frozen=True):
    """The state machine input that reports that all operations cancelled by an abort have ended.

    No further injection can begin. The state machine has already received every event that the operations wrote.
    """


class FinalStateObserved(Struct, frozen=True):
    """The input that reports that the last observation of a run without faults is complete."""


class JournalLost(Struct, frozen=True):
    """The input that reports that the journal can no longer be written."""

    reason: str


class EngineFailed(Struct, frozen=True):
    """The input that reports an unexpected exception while executing a command of the state machine.

    It is a bug in this tool, and aborts the run.
    """

    reason: str


Input = (
    Begin
    | TimerFired
    | PrerequisitesResult
    | SteadyStateResult
    | SteadyStateWaitResult
    | InjectionResult
    | ActingStopped
    | FinalStateObserved
    | JournalLost
    | EngineFailed
    | ev.AnyEvent
)
