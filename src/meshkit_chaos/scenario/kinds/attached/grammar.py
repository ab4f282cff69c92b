"""The YAML schema of ``kind: attached`` environment files: hosts, action commands and state checks."""

from __future__ import annotations

from typing import ClassVar, Literal

from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment import (
    AnsweredCheck,
    EnvironmentDescription,
)
from meshkit_chaos.scenario.grammar_checks import ArgumentList, CheckText
from meshkit_chaos.scenario.grammar_environment import EnvironmentText
from meshkit_chaos.scenario.grammar_marks import model_validator
from meshkit_chaos.scenario.grammar_metrics import exactly_one
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Line, Span, SpanOrZero, key, needed
from meshkit_chaos.scenario.kinds.attached.managers import Manager


class SightingText(CheckText):
    """A check of a member's state. The result is yes, no or unknown."""

    prints: Line | None = key(
        "For a `command`: the first line of output that means yes. The command must then also exit with code 0. Without this "
        "key, exit code 0 means yes, 1 means no, and any other code means unknown.",
        examples=["true"],
    )

    @model_validator(mode="after")
    def _prints_only_a_command(self) -> SightingText:
        """Reject ``prints`` on a check that is not a command."""
        if self.prints is not None and self.command is None:
            said = "'prints' applies only to 'command'"
            raise PydanticCustomError("missing_one", "{said}", {"said": said, "hint": "for `http`, use `path` and `equals`"})
        return self

    def sighting(self) -> AnsweredCheck:
        return AnsweredCheck(check=self.value(), prints=self.prints)


class AskText(Strict):
    """A command whose first line of output is the result."""

    command: ArgumentList = needed("The command, as a list of arguments (no shell). May contain templates.")


class ObserveText(Strict):
    """The checks that observe a member's actual state, independently of the actions that were run on it."""

    up: SightingText = needed(
        "How to check whether a member is running.",
        examples=[{"command": ["docker", "inspect", "-f", "{{.State.Running}}", "${member.name}"]}],
    )
    paused: SightingText | None = key("How to check whether a member is paused. Required for the action `pause`.")
    identity: AskText | None = key(
        "How to read a value that changes when the member's process is replaced. Required for the fault `restart`.",
        examples=[{"command": ["docker", "inspect", "-f", "{{.State.StartedAt}}", "${member.name}"]}],
    )
    binary: AskText | None = key("How to read a digest of the member's binary. The digest must be unchanged after a rollback.")
    configuration: AskText | None = key(
        "How to read a digest of the member's configuration. The digest must be unchanged after a rollback."
    )


class InjectingLeverText(Strict):
    """The command for an action that injects a fault."""

    do: ArgumentList = needed(
        "The command, as a list of arguments (no shell). May contain templates.",
        examples=[["docker", "kill", "${member.name}"]],
    )
    undo_with: Literal["start", "resume"] = needed(
        "The action that undoes this one: `start` for `kill` and `stop`, or `resume` for `pause`."
    )


class UndoingLeverText(Strict):
    """The command for an action that reverts a fault. It is skipped if the member is already in the desired state."""

    do: ArgumentList = needed(
        "The command, as a list of arguments (no shell). May contain templates.",
        examples=[["docker", "start", "${member.name}"]],
    )


class LeversText(Strict):
    """The commands that act on a member of an attached system."""

    kill: InjectingLeverText | None = key("Kill the member immediately.")
    stop: InjectingLeverText | None = key("Stop the member gracefully, and wait until it has exited.")
    start: UndoingLeverText | None = key("Start the member again with its data.")
    pause: InjectingLeverText | None = key("Freeze the member.")
    resume: UndoingLeverText | None = key("Resume a frozen member.")


class ManagerText(Strict):
    """The process manager of the members: ``supervisor`` or ``systemd``. It provides default actions and state checks."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("supervisor", "systemd")

    supervisor: Line | None = key(
        "The address of supervisord.", Manager.supervisor, examples=["unix:///run/supervisor.sock", "http://127.0.0.1:9001"]
    )
    program: Line | None = key(
        "The name of a member's program in supervisord.", Manager.program, examples=["mesh:${member.name}"]
    )
    systemd: Line | None = key(
        "The name of a member's systemd unit.", Manager.systemd, examples=["etcd@${member.name}.service"]
    )
    host: Line | None = key(
        "The machine that runs the unit, reached over ssh. The default is this machine.",
        Manager.host,
        examples=["${member.host}"],
    )

    @model_validator(mode="after")
    def _is_one(self) -> ManagerText:
        exactly_one(self, self.ONE_OF)
        return self


class AttachedText(EnvironmentText):
    """An environment file of `kind: attached`."""

    host: Line | None = key(
        "The host of each member, available as `${member.host}` (only `kind: attached`). May contain `${member.name}`, "
        "`${member.index}` and variables.",
        examples=["${member.name}.mesh.internal"],
    )
    levers: LeversText | None = key("The commands that kill, stop, start, pause and resume a member (only `kind: attached`).")
    observe: ObserveText | None = key("How to observe the state of a member (only `kind: attached`).")
    manager: ManagerText | None = key(
        "The process manager that runs the members. It provides ready-made `levers` and `observe` (only `kind: attached`).",
        examples=[{"systemd": "etcd@${member.name}.service"}],
    )
    lever_timeout: Span | None = key(
        "The timeout after which an action or observation command is killed (only `kind: attached`).",
        EnvironmentDescription.lever_timeout,
    )
    lever_lag: SpanOrZero | None = key(
        "How long after a timed-out action its effect may still occur. The member is watched for this long (only `kind: "
        "attached`).",
        EnvironmentDescription.lever_lag,
    )
