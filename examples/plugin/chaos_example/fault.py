"""A fault, described with the actions that environments already have."""

from meshkit_chaos.faults import Aim, Fault, Kill, LeverCall, Pause, Resume, Start, States


def inject(aim: Aim) -> tuple[LeverCall, ...]:
    return tuple(call for member in aim.targets for call in (Kill(member), Start(member), Pause(member)))


def revert(aim: Aim) -> tuple[LeverCall, ...]:
    """Undo any part of the injection. These calls are journaled first, so the watchdog can run them without this module."""
    return tuple(call for member in aim.targets for call in (Resume(member), Start(member)))


def effect(_aim: Aim, member: str, before: States, after: States) -> str | None:
    """Return None if the fault took effect on the member, or else what is missing."""
    if after[member].identity == before[member].identity:
        return "the member was not restarted"
    return None if after[member].paused else "the member is not frozen"


HUNG_RESTART = Fault(
    kind="hung-restart",
    summary="Restart the member and freeze it as soon as it is ready.",
    inject=inject,
    revert=revert,
    pulls=("kill", "start", "pause"),
    undone_by=("resume", "start"),
    effect=effect,
    effect_doc="the member is a new process, and that process is stopped",
    example="- fault: hung-restart\n  target: {count: 1}\n  hold: 2s",
    by_identity=True,
)
