"""Ready-made levers for what keeps members alive: who is killed or stopped through them stays down until it is started.

A plain ``kill -9`` does not do under a process manager: it starts the member again, and the fault is over before it was held.
So the manager itself is told. Everything here is argument lists, as if the operator had written them.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from meshkit_chaos.faults import LeverName
from meshkit_chaos.scenario.environment import AnsweredCheck, LeverCommand, Observe
from meshkit_chaos.slo import CommandCheck

_KILL_UNIT: Final = 'systemctl "$@" kill --signal=SIGKILL "$0" && systemctl "$@" stop "$0"'
"""Killed first, as a crash would; then stopped, which takes back the restart that systemd has planned by now."""
_START_UNIT: Final = 'systemctl "$@" reset-failed "$0"; exec systemctl "$@" start "$0"'
"""A unit that was killed has failed, and too many of those in a row forbid a start."""
_ASK_SUPERVISOR: Final = ("${python}", "-I", "-m", "meshkit_chaos.environments.supervisor_lever")


class Manager(Struct, frozen=True, kw_only=True):
    """Exactly one of ``supervisor`` (its address) and ``systemd`` (a unit). ``program``: a member's name in supervisor.

    ``host``: the machine that systemd is asked on, over ssh; empty for this one.
    """

    supervisor: str = ""
    program: str = "${member.name}"
    systemd: str = ""
    host: str = ""


def levers_of(manager: Manager) -> dict[LeverName, LeverCommand]:
    """Every lever that a process manager can pull."""
    if manager.supervisor:
        kill, stop, start, pause, resume = (
            (*_ASK_SUPERVISOR, act, manager.program, manager.supervisor) for act in ("kill", "stop", "start", "pause", "resume")
        )
    else:
        there = ("--host", manager.host) if manager.host else ()
        stop, pause, resume = (("systemctl", *there, act, manager.systemd) for act in ("stop", "freeze", "thaw"))
        kill, start = (("sh", "-c", script, manager.systemd, *there) for script in (_KILL_UNIT, _START_UNIT))
    return {
        "kill": LeverCommand(do=kill, undo_with="start"),
        "stop": LeverCommand(do=stop, undo_with="start"),
        "start": LeverCommand(do=start),
        "pause": LeverCommand(do=pause, undo_with="resume"),
        "resume": LeverCommand(do=resume),
    }


def observe_of(manager: Manager) -> Observe:
    """How the manager sees a member."""
    if manager.supervisor:
        up, paused, identity = (
            (*_ASK_SUPERVISOR, asked, manager.program, manager.supervisor) for asked in ("up", "paused", "identity")
        )
        return Observe(up=_prints(up, "yes"), paused=_prints(paused, "yes"), identity=identity)
    there = ("--host", manager.host) if manager.host else ()
    up, paused, identity = (
        ("systemctl", *there, "show", f"--property={name}", "--value", manager.systemd)
        for name in ("SubState", "FreezerState", "InvocationID")
    )
    return Observe(up=_prints(up, "running"), paused=_prints(paused, "frozen"), identity=identity)


def _prints(argv: tuple[str, ...], wanted: str) -> AnsweredCheck:
    return AnsweredCheck(check=CommandCheck(argv=argv), prints=wanted)
