"""Faults that kill, stop, pause or restart a member, or one of its processes."""

from collections.abc import Callable
from typing import Final

from meshkit_chaos.faults.actions import Join, Kill, Leave, LeverCall, MemberState, Pause, Resume, Start, Stop
from meshkit_chaos.faults.builders import make_condition_effect, make_condition_inject, make_condition_revert
from meshkit_chaos.faults.conditions import Figure, ProcessAction, ProcessHit, Reading
from meshkit_chaos.faults.kind import Aim, Calls, Effect, Fault, States
from meshkit_chaos.faults.parameters import Parameter

# Faults that kill, stop or pause a single process of a member, such as a server under a supervisor.
#
# These replace the faults ``kill``, ``stop`` and ``pause`` if ``process`` or ``arguments`` is set.

PROCESS_PARAMETERS: Final = (
    Parameter(
        name="process",
        type="program",
        optional=True,
        doc="Target only this program and its child processes, and not the supervisor that restarts it. An example is "
        "`postgres` under Patroni. Exactly one such process must be running, and it must not be the member's main process.",
    ),
    Parameter(
        name="arguments",
        type="pattern",
        optional=True,
        doc="Target only the process whose command line matches this pattern. If `process` is also set, both must match.",
    ),
)


def _check_none_running(aim: Aim, reading: Reading) -> str | None:
    """Return a message if the measurements show that a process which the fault targeted still runs, otherwise None."""
    del aim
    running = reading.measured.get(Figure.PROCESSES_STILL_RUNNING, 0.0)
    return f"{running:g} of the targeted processes are still running" if running else None


def _single_process_fault(action: ProcessAction, *, effect_doc: str) -> Fault:
    """Define the fault that kills, stops or pauses one process of a member."""

    def condition(aim: Aim) -> ProcessHit:
        """Build the kill, stop or pause of a single process that the parameters of one fault injection (``aim``) describe."""
        program, arguments = (str(aim.parameters.get(name, "")) for name in ("process", "arguments"))
        return ProcessHit(act=action, program=program, arguments=arguments)

    return Fault(
        kind=action,
        summary="",
        inject=make_condition_inject(condition),
        revert=make_condition_revert("hit-process", restart=True),
        pulls=("hit-process",),
        undone_by=("lift", "start"),
        effect=make_condition_effect("hit-process", _check_none_running),
        effect_doc=effect_doc,
        example="",
        parameters=PROCESS_PARAMETERS,
    )


def single_process_variants(action: ProcessAction, *, effect_doc: str) -> tuple[tuple[str, Fault], ...]:
    """Return the variant of the kill, stop or pause fault that affects only one process of a member.

    It is paired with each parameter that selects it (``process`` and ``arguments``), as ``Fault.instead`` expects.
    """
    variant = _single_process_fault(action, effect_doc=effect_doc)
    return tuple((parameter.name, variant) for parameter in PROCESS_PARAMETERS)


def for_each_target(*actions: Callable[[str], LeverCall]) -> Calls:
    """Return a fault's inject or revert function, which runs the given actions on one target after another."""
    return lambda aim: tuple(lever(member) for member in aim.targets for lever in actions)


def make_state_effect(compare: Callable[[MemberState, MemberState], str | None]) -> Effect:
    """Return a function that verifies that a fault took effect, by comparing a member's state before and after it."""

    def effect(aim: Aim, member: str, before: States, after: States) -> str | None:
        """Return None if the fault took effect on the member, or else the reason why not."""
        del aim
        return compare(before[member], after[member])

    return effect


def _check_went_down(before: MemberState, after: MemberState) -> str | None:
    """Return None if the member was up before the injection and is down now, or else what was seen."""
    if not before.up:
        return "the member was already down before the injection"
    if after.up and not after.identity:
        return "the member still appears to be up, and it is not known whether it is the same process"
    if after.up and after.identity == before.identity:
        return "the same process is still running"
    if after.up:
        return "another process has already replaced it"
    return None


def _check_paused(before: MemberState, after: MemberState) -> str | None:
    """Return None if the injection paused the member, or else what was seen."""
    if before.paused:
        return "the member was already paused before the injection"
    if not after.up:
        return "the member is down instead of paused"
    return None if after.paused else "the member is still running"


def _check_restarted(before: MemberState, after: MemberState) -> str | None:
    """Return None if the member is up with a new process, or else what was seen."""
    if not after.up:
        return "the member did not come back"
    return "the same process is still running" if after.identity == before.identity else None


def _check_left_cluster(before: MemberState, after: MemberState) -> str | None:
    """Return None if the member has left the cluster's member list and is down, or else what was seen."""
    if before.membership != "in":
        return "the member was not in the cluster's member list before the injection"
    if after.membership == "unknown":
        return "no running member returned the cluster's member list"
    if after.membership != "out":
        return "the member is still in the cluster's member list"
    return "the member's process is still running" if after.up else None


KILL: Final = Fault(
    kind="kill",
    summary="Kill the member immediately, as a crash or an OOM kill would. The revert restarts it with its data.",
    inject=for_each_target(Kill),
    revert=for_each_target(Start),
    pulls=("kill",),
    undone_by=("start",),
    effect=make_state_effect(_check_went_down),
    effect_doc="the member's process is gone",
    example="- fault: kill\n  target: {role: leader}\n  hold: 5s",
    parameters=PROCESS_PARAMETERS,
    instead=single_process_variants("kill", effect_doc="the targeted processes are gone"),
)
DRAIN: Final = Parameter(
    name="drain",
    type="choice",
    choices=("first",),
    optional=True,
    doc="With `first`, the member is drained before it is stopped, as configured in the environment's `drain`.",
)


def _reject_single_process_drain(aim: Aim) -> None:
    """Raise ValueError if a ``stop`` fault both sets ``drain`` and targets a single process of a member.

    Only a whole member can be drained.
    """
    if "drain" in aim.parameters and aim.parameters.keys() & {parameter.name for parameter in PROCESS_PARAMETERS}:
        raise ValueError("a single process of a member cannot be drained; remove `drain`, or stop the whole member")


def _build_stop_call(aim: Aim, member: str) -> Stop:
    """Build the action that stops a member gracefully, and drains it first if the injection (``aim``) sets ``drain``."""
    return Stop(member, drain="drain" in aim.parameters)


STOP: Final = Fault(
    kind="stop",
    summary="Stop the member gracefully and wait until it has exited, as a deployment or a node drain does. The revert "
    "restarts it.",
    inject=lambda aim: tuple(_build_stop_call(aim, member) for member in aim.targets),
    revert=for_each_target(Start),
    pulls=("stop",),
    undone_by=("start",),
    effect=make_state_effect(_check_went_down),
    effect_doc="the member's process has exited",
    example="- fault: stop\n  target: {role: leader}\n  hold: 5s",
    parameters=(DRAIN, *PROCESS_PARAMETERS),
    instead=single_process_variants("stop", effect_doc="the targeted processes have exited"),
    check=_reject_single_process_drain,
)
PAUSE: Final = Fault(
    kind="pause",
    summary="Freeze the member, as a long GC pause or a stalled VM would. The revert resumes it.",
    inject=for_each_target(Pause),
    revert=for_each_target(Resume),
    pulls=("pause",),
    undone_by=("resume",),
    effect=make_state_effect(_check_paused),
    effect_doc="the member's process is stopped",
    example="- fault: pause\n  target: {role: leader}\n  hold: 10s",
    parameters=PROCESS_PARAMETERS,
    instead=single_process_variants("pause", effect_doc="the targeted processes are stopped"),
)
RESTART: Final = Fault(
    kind="restart",
    summary="Kill the member and restart it immediately with its data. Several targets are down at the same time.",
    inject=lambda aim: (*map(Kill, aim.targets), *map(Start, aim.targets)),
    revert=for_each_target(Start),
    pulls=("kill", "start"),
    undone_by=("start",),
    effect=make_state_effect(_check_restarted),
    effect_doc="a new process has replaced the member's process",
    example="- fault: restart\n  target: {count: 1}",
    momentary=True,
    by_identity=True,
)
ROLLING_RESTART: Final = Fault(
    kind="rolling-restart",
    summary="Restart the targets one at a time, as a rolling upgrade does. Each is stopped gracefully, started with its "
    "data, and awaited until it is ready. Only one target is down at a time, so a blast radius of one member is enough.",
    inject=lambda aim: tuple(call for member in aim.targets for call in (_build_stop_call(aim, member), Start(member))),
    revert=for_each_target(Start),
    pulls=("stop", "start"),
    undone_by=("start",),
    effect=make_state_effect(_check_restarted),
    effect_doc="a new process has replaced the member's process",
    example="- fault: rolling-restart\n  target: {share: 100%}\n  with: {pause: 2s}",
    parameters=(
        Parameter(
            name="pause",
            type="duration",
            default="1s",
            minimum=0,
            maximum=3600,
            gentler="more",
            doc="How long to wait between one target and the next.",
        ),
        DRAIN,
    ),
    momentary=True,
    by_identity=True,
    in_turn=True,
    only_members="a rolling restart needs several members, and a dependency is a single service; use the fault restart",
)

MEMBERSHIP_SURGE: Final = Fault(
    kind="membership-surge",
    summary="Replace the targets one at a time, as autoscaling does. Each target leaves the cluster's member list and loses "
    "its data. After the hold, it joins again as a new member. Only one target is out at a time, so a blast radius of one "
    "member is enough. `hold` sets how long each target is out, and `pause` the wait before the next one leaves. "
    "Use a `repeat` step for several rounds.",
    inject=for_each_target(Leave),
    revert=for_each_target(Join),
    pulls=("leave",),
    undone_by=("join",),
    effect=make_state_effect(_check_left_cluster),
    effect_doc="the other members no longer list the member, and its process has exited",
    toll=make_state_effect(_check_left_cluster),
    toll_doc="the member is still unlisted and stopped just before it joins again",
    example="- fault: membership-surge\n  target: {share: 100%}\n  with: {pause: 2s}\n  hold: 3s",
    parameters=(
        Parameter(
            name="pause",
            type="duration",
            default="1s",
            minimum=0,
            maximum=3600,
            gentler="more",
            doc="How long to wait after one target has joined before the next one leaves.",
        ),
    ),
    in_turn=True,
    only_members="a dependency is not in the cluster's member list",
)

PROCESS_FAULTS: Final = (KILL, STOP, PAUSE, RESTART, ROLLING_RESTART, MEMBERSHIP_SURGE)
