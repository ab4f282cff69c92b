"""The keys of an attached mesh: where it is, how members are seen, and what pulls their levers."""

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
    """A question about a member: yes, no, or not to be told."""

    prints: Line | None = key(
        "Of a `command`: the first line that it prints when the answer is yes. It must then end with status 0. "
        "Without this, status 0 is yes and 1 is no; any other status tells nothing.",
        examples=["true"],
    )

    @model_validator(mode="after")
    def _prints_only_a_command(self) -> SightingText:
        if self.prints is not None and self.command is None:
            said = "'prints' belongs to 'command'"
            raise PydanticCustomError("missing_one", "{said}", {"said": said, "hint": "http has `path` and `equals`"})
        return self

    def sighting(self) -> AnsweredCheck:
        return AnsweredCheck(check=self.value(), prints=self.prints)


class AskText(Strict):
    """A program whose first line of output is the answer."""

    command: ArgumentList = needed("An argument list, never a shell. May hold templates.")


class ObserveText(Strict):
    """How the state of a member is seen: not through what was asked of it, but at what is there."""

    up: SightingText = needed(
        "Whether it runs.", examples=[{"command": ["docker", "inspect", "-f", "{{.State.Running}}", "${member.name}"]}]
    )
    paused: SightingText | None = key("Whether it is paused. Needed for the lever `pause`.")
    identity: AskText | None = key(
        "What changes when it is replaced by another process. Needed for the fault `restart`.",
        examples=[{"command": ["docker", "inspect", "-f", "{{.State.StartedAt}}", "${member.name}"]}],
    )
    binary: AskText | None = key("A digest of what it runs; it must be the same after a rollback.")
    configuration: AskText | None = key("A digest of how it is configured; it must be the same after a rollback.")


class InjectingLeverText(Strict):
    """What pulls a lever that breaks something."""

    do: ArgumentList = needed(
        "An argument list, never a shell. May hold templates.", examples=[["docker", "kill", "${member.name}"]]
    )
    undo_with: Literal["start", "resume"] = needed("What undoes it: `start` of `kill` and `stop`, `resume` of `pause`.")


class UndoingLeverText(Strict):
    """What pulls a lever that undoes something. Where the member already is as wanted, it is not run."""

    do: ArgumentList = needed(
        "An argument list, never a shell. May hold templates.", examples=[["docker", "start", "${member.name}"]]
    )


class LeversText(Strict):
    """What can be done to a member of an attached mesh, each by a program."""

    kill: InjectingLeverText | None = key("End the member at once.")
    stop: InjectingLeverText | None = key("Ask it to end, and wait until it has.")
    start: UndoingLeverText | None = key("Start it again, with its own data.")
    pause: InjectingLeverText | None = key("Freeze it.")
    resume: UndoingLeverText | None = key("Thaw it.")


class ManagerText(Strict):
    """What keeps the members alive: `supervisor` or `systemd`. Its levers and how it sees a member need not be written then."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("supervisor", "systemd")

    supervisor: Line | None = key(
        "Where supervisord listens.", Manager.supervisor, examples=["unix:///run/supervisor.sock", "http://127.0.0.1:9001"]
    )
    program: Line | None = key("A member's name in supervisor.", Manager.program, examples=["mesh:${member.name}"])
    systemd: Line | None = key("A member's unit in systemd.", Manager.systemd, examples=["etcd@${member.name}.service"])
    host: Line | None = key(
        "The machine of that unit, reached over ssh; by default this one.", Manager.host, examples=["${member.host}"]
    )

    @model_validator(mode="after")
    def _is_one(self) -> ManagerText:
        exactly_one(self, self.ONE_OF)
        return self


class AttachedText(EnvironmentText):
    """A whole document of `kind: attached`."""

    host: Line | None = key(
        "Where each member is reached: `${member.host}` (only `kind: attached`). May hold `${member.name}`, `${member.index}` "
        "and variables.",
        examples=["${member.name}.mesh.internal"],
    )
    levers: LeversText | None = key("What can be done to a member (only `kind: attached`).")
    observe: ObserveText | None = key("How a member is seen (only `kind: attached`).")
    manager: ManagerText | None = key(
        "The process manager that keeps the members alive, with ready-made `levers` and `observe` (only `kind: attached`).",
        examples=[{"systemd": "etcd@${member.name}.service"}],
    )
    lever_timeout: Span | None = key(
        "When a lever's or an observing command is hung and is killed (only `kind: attached`).",
        EnvironmentDescription.lever_timeout,
    )
    lever_lag: SpanOrZero | None = key(
        "How long after a lever's command was given up its effect may still come, so that the member is watched for as long "
        "(only `kind: attached`).",
        EnvironmentDescription.lever_lag,
    )
