"""Ready-made action commands and state checks for members that run under systemd or supervisord.

A plain ``kill -9`` is not enough, because the process manager would restart the member and end the fault early. These commands
go through the process manager, so the member stays down until it is started. They are ordinary argument lists, as a user would
write them.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from meshkit_chaos.faults import LeverName
from meshkit_chaos.scenario.environment_file_model import LeverCommand, ObserveSettings, StateCheck
from meshkit_chaos.slo import CommandCheck

_KILL_UNIT_SCRIPT: Final = 'systemctl "$@" kill --signal=SIGKILL "$0" && systemctl "$@" stop "$0"'
"""Kills the unit as a crash would, then stops it to cancel the restart that systemd has scheduled."""
_START_UNIT_SCRIPT: Final = 'systemctl "$@" reset-failed "$0"; exec systemctl "$@" start "$0"'
"""Resets the unit's failed state first, because systemd rejects a start after too many failures in a row."""
_SUPERVISOR_COMMAND: Final = ("${python}", "-I", "-m", "meshkit_chaos.environments.supervisor_lever")


class ProcessManager(Struct, frozen=True, kw_only=True):
    """The process manager of the members: either ``supervisor`` (its address) or ``systemd`` (a unit name).

    ``program`` is a member's name in supervisord. ``host`` is the machine whose systemd is reached over ssh; empty means this
    machine.
    """

    supervisor: str = ""
    program: str = "${member.name}"
    systemd: str = ""
    host: str = ""


def lever_commands_for(manager: ProcessManager) -> dict[LeverName, LeverCommand]:
    """Return the commands that kill, stop, start, pause and resume a member through its process manager."""
    if manager.supervisor:
        kill, stop, start, pause, resume = (
            (*_SUPERVISOR_COMMAND, action, manager.program, manager.supervisor)
            for action in ("kill", "stop", "start", "pause", "resume")
        )
    else:
        host_args = ("--host", manager.host) if manager.host else ()
        stop, pause, resume = (("systemctl", *host_args, action, manager.systemd) for action in ("stop", "freeze", "thaw"))
        kill, start = (("sh", "-c", script, manager.systemd, *host_args) for script in (_KILL_UNIT_SCRIPT, _START_UNIT_SCRIPT))
    return {
        "kill": LeverCommand(do=kill, undo_with="start"),
        "stop": LeverCommand(do=stop, undo_with="start"),
        "start": LeverCommand(do=start),
        "pause": LeverCommand(do=pause, undo_with="resume"),
        "resume": LeverCommand(do=resume),
    }


def observe_settings_for(manager: ProcessManager) -> ObserveSettings:
    """Return the checks that query the process manager for a member's state and identity."""
    if manager.supervisor:
        up, paused, identity = (
            (*_SUPERVISOR_COMMAND, query, manager.program, manager.supervisor) for query in ("up", "paused", "identity")
        )
        return ObserveSettings(up=_output_check(up, "yes"), paused=_output_check(paused, "yes"), identity=identity)
    host_args = ("--host", manager.host) if manager.host else ()
    up, paused, identity = (
        ("systemctl", *host_args, "show", f"--property={name}", "--value", manager.systemd)
        for name in ("SubState", "FreezerState", "InvocationID")
    )
    return ObserveSettings(up=_output_check(up, "running"), paused=_output_check(paused, "frozen"), identity=identity)


def _output_check(argv: tuple[str, ...], expected: str) -> StateCheck:
    """Return a state check that runs a command, and means yes if the command prints ``expected``."""
    return StateCheck(check=CommandCheck(argv=argv), prints=expected)
