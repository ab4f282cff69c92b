"""The YAML schema of ``kind: attached`` environment files: hosts, action commands and state checks."""

from __future__ import annotations

from typing import ClassVar, Literal

from pydantic import model_validator
from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription, StateCheck
from meshkit_chaos.scenario.environment_kinds.attached.systemd_supervisord_presets import ProcessManager
from meshkit_chaos.scenario.yaml_schema.http_tcp_command_checks import ArgumentList, CheckText
from meshkit_chaos.scenario.yaml_schema.metric_sources import require_exactly_one
from meshkit_chaos.scenario.yaml_schema.shared_environment_keys import EnvironmentText
from meshkit_chaos.yaml_loading.field_types import DurationOrZero, Line, PositiveDuration, optional_key, required_key
from meshkit_chaos.yaml_loading.strict_model import StrictModel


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
