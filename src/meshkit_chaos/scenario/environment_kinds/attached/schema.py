"""The YAML schema of ``kind: attached`` files, with ready-made commands for systemd and supervisord."""

from typing import ClassVar, Final, Literal

from msgspec import Struct
from pydantic import model_validator
from pydantic_core import PydanticCustomError

from meshkit_chaos.faults import LeverName
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, LeverCommand, ObserveSettings, StateCheck
from meshkit_chaos.scenario.schema.checks import ArgumentList, CheckText
from meshkit_chaos.scenario.schema.environment import EnvironmentText
from meshkit_chaos.scenario.schema.metrics import require_exactly_one
from meshkit_chaos.scenario.yaml.field_types import DurationOrZero, Line, PositiveDuration, optional_key, required_key
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.slo import CommandCheck

# Ready-made action commands and state checks for members that run under systemd or supervisord.
#
# A plain ``kill -9`` is not enough, because the process manager would restart the member and end the fault early. These
# commands go through the process manager, so the member stays down until it is started. They are ordinary argument lists, as a
# user would write them.

_KILL_UNIT_SCRIPT: Final = 'systemctl "$@" kill --signal=SIGKILL "$0" && systemctl "$@" stop "$0"'
"""Kills the unit as a crash would, then stops it to cancel the restart that systemd has scheduled."""
_START_UNIT_SCRIPT: Final = 'systemctl "$@" reset-failed "$0"; exec systemctl "$@" start "$0"'
"""Resets the unit's failed state first, because systemd rejects a start after too many failures in a row."""
_SUPERVISOR_COMMAND: Final[tuple[str, ...]] = ("${python}", "-I", "-m", "meshkit_chaos.environments.supervisor_lever")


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


class SightingText(CheckText):
    """A check of a member's state. The result is yes, no or unknown."""

    prints: Line | None = optional_key(
        "For a `command`: the first line of output that means yes. The command must then also exit with code 0. Without this "
        "key, exit code 0 means yes, 1 means no, and any other code means unknown.",
        examples=["true"],
    )

    @model_validator(mode="after")
    def _validate_prints(self) -> SightingText:
        """Reject the key ``prints`` (a command's expected output) on an HTTP or TCP check."""
        if self.prints is not None and self.command is None:
            message = "'prints' applies only to 'command'"
            raise PydanticCustomError("missing_one", "{said}", {"said": message, "hint": "for `http`, use `path` and `equals`"})
        return self

    def to_state_check(self) -> StateCheck:
        """Convert these YAML settings to a frozen check of whether a member is up, or paused."""
        return StateCheck(check=self.value(), prints=self.prints)


class AskText(StrictModel):
    """A command that prints a fact about a member, such as the digest of its binary, as its first line of output."""

    command: ArgumentList = required_key("The command, as a list of arguments (no shell). May contain templates.")


class ObserveText(StrictModel):
    """The checks that observe a member's actual state, independently of the actions that were run on it."""

    up: SightingText = required_key(
        "How to check whether a member is running.",
        examples=[{"command": ["docker", "inspect", "-f", "{{.State.Running}}", "${member.name}"]}],
    )
    paused: SightingText | None = optional_key("How to check whether a member is paused. Required for the action `pause`.")
    identity: AskText | None = optional_key(
        "How to read a value that changes when the member's process is replaced. Required for the fault `restart`.",
        examples=[{"command": ["docker", "inspect", "-f", "{{.State.StartedAt}}", "${member.name}"]}],
    )
    binary: AskText | None = optional_key(
        "How to read a digest of the member's binary. The digest must be unchanged after a rollback."
    )
    configuration: AskText | None = optional_key(
        "How to read a digest of the member's configuration. The digest must be unchanged after a rollback."
    )


class InjectingLeverText(StrictModel):
    """The command for an action that injects a fault."""

    do: ArgumentList = required_key(
        "The command, as a list of arguments (no shell). May contain templates.",
        examples=[["docker", "kill", "${member.name}"]],
    )
    undo_with: Literal["start", "resume"] = required_key(
        "The action that undoes this one: `start` for `kill` and `stop`, or `resume` for `pause`."
    )


class UndoingLeverText(StrictModel):
    """The command for an action that reverts a fault. It is skipped if the member is already in the desired state."""

    do: ArgumentList = required_key(
        "The command, as a list of arguments (no shell). May contain templates.",
        examples=[["docker", "start", "${member.name}"]],
    )


class LeversText(StrictModel):
    """The commands that kill, stop, start, pause and resume a member of a system that is already running."""

    kill: InjectingLeverText | None = optional_key("Kill the member immediately.")
    stop: InjectingLeverText | None = optional_key("Stop the member gracefully, and wait until it has exited.")
    start: UndoingLeverText | None = optional_key("Start the member again with its data.")
    pause: InjectingLeverText | None = optional_key("Freeze the member.")
    resume: UndoingLeverText | None = optional_key("Resume a frozen member.")


class ManagerText(StrictModel):
    """The process manager of the members: ``supervisor`` or ``systemd``. It provides default actions and state checks."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("supervisor", "systemd")

    supervisor: Line | None = optional_key(
        "The address of supervisord.",
        ProcessManager.supervisor,
        examples=["unix:///run/supervisor.sock", "http://127.0.0.1:9001"],
    )
    program: Line | None = optional_key(
        "The name of a member's program in supervisord.", ProcessManager.program, examples=["mesh:${member.name}"]
    )
    systemd: Line | None = optional_key(
        "The name of a member's systemd unit.", ProcessManager.systemd, examples=["etcd@${member.name}.service"]
    )
    host: Line | None = optional_key(
        "The machine that runs the unit, reached over ssh. The default is this machine.",
        ProcessManager.host,
        examples=["${member.host}"],
    )

    @model_validator(mode="after")
    def _require_one_manager(self) -> ManagerText:
        """Reject process manager settings that do not set exactly one of ``supervisor`` and ``systemd``."""
        require_exactly_one(self, self.ONE_OF)
        return self


class AttachedText(EnvironmentText):
    """An environment file of `kind: attached`: a system that is already running, and is controlled by your commands."""

    host: Line | None = optional_key(
        "The host of each member, available as `${member.host}` (only `kind: attached`). May contain `${member.name}`, "
        "`${member.index}` and variables.",
        examples=["${member.name}.mesh.internal"],
    )
    levers: LeversText | None = optional_key(
        "The commands that kill, stop, start, pause and resume a member (only `kind: attached`)."
    )
    observe: ObserveText | None = optional_key("How to observe the state of a member (only `kind: attached`).")
    manager: ManagerText | None = optional_key(
        "The process manager that runs the members. It provides ready-made `levers` and `observe` (only `kind: attached`).",
        examples=[{"systemd": "etcd@${member.name}.service"}],
    )
    lever_timeout: PositiveDuration | None = optional_key(
        "The timeout after which an action or observation command is killed (only `kind: attached`).",
        EnvironmentDescription.lever_timeout,
    )
    lever_lag: DurationOrZero | None = optional_key(
        "How long after a timed-out action its effect may still occur. The member is watched for this long (only `kind: "
        "attached`).",
        EnvironmentDescription.lever_lag,
    )
