"""The grammar of an environment document, version 1: the members of a mesh and how they are read, of any kind.

Takes plain values; gives models that mirror the document. Refuses what is not in the grammar.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Any, Generic, TypeVar

from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment import (
    EnvironmentDescription,
    Joined,
)
from meshkit_chaos.scenario.filling import listed
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_checks import ArgumentList, CheckText
from meshkit_chaos.scenario.grammar_levers import NamedLeverText
from meshkit_chaos.scenario.grammar_marks import Discriminator, Field, Tag, model_validator
from meshkit_chaos.scenario.grammar_metrics import MetricsText, TlsText
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_started import Files, Ports, ReadyText, user_key
from meshkit_chaos.scenario.grammar_values import TAG_MARK, Identifier, Line, Text, VariableName, Version, key, needed

MOST_MEMBERS = 200


class CountedMembers(Strict):
    """Members that are alike."""

    count: Annotated[int, Field(ge=1, le=MOST_MEMBERS)] = needed("How many.", examples=[3])
    name: Line = needed("Their names; `${index}` counts from 1.", examples=["etcd-${index}"])


class MemberText(Strict):
    """One member that differs from the others; what it does not say is as for all."""

    name: Identifier = needed("Its name.")
    command: ArgumentList | None = key("Its command, instead of the common one.")
    env: dict[VariableName, Text] | None = key("Environment variables, besides the common ones.")
    files: Files | None = key("Its files, besides the common ones.")
    ports: Ports | None = key("Its ports, instead of the common ones.")
    host: Line | None = key("Where it is reached, instead of the common `host` (only `kind: attached`).", examples=["10.0.0.1"])
    user: Line | None = user_key("it runs, instead of the common one")


def _members_form(value: Any) -> str | None:
    return TAG_MARK + ("counted" if isinstance(value, dict) else "listed") if isinstance(value, dict | list) else None


def _member_form(value: Any) -> str | None:
    return TAG_MARK + ("name" if isinstance(value, str) else "member") if isinstance(value, dict | str) else None


_MEMBER_SAID = "a member is a name, or a mapping with the key name"
_MEMBERS_SAID = "members are a mapping with count and name, or a list"
ListedMember = Annotated[
    Annotated[Identifier, Tag(TAG_MARK + "name")] | Annotated[MemberText, Tag(TAG_MARK + "member")],
    Discriminator(_member_form, custom_error_type="union", custom_error_message=_MEMBER_SAID),
]
MembersText = Annotated[
    Annotated[CountedMembers, Tag(TAG_MARK + "counted")]
    | Annotated[list[ListedMember], Field(min_length=1, max_length=MOST_MEMBERS), Tag(TAG_MARK + "listed")],
    Discriminator(_members_form, custom_error_type="union", custom_error_message=_MEMBERS_SAID),
]


class JoinedText(Strict):
    """A text made of one item a member: how one member is told of all, or of some."""

    item: Text = needed("The item. May hold templates.", examples=["${member.name}=http://${member.host}:${member.port.peer}"])
    of: Annotated[list[Line], Field(min_length=1)] | None = key(
        "Only these members, in this order. By default all.", listed(Joined.of), examples=[["redis-1"]]
    )
    separator: Text | None = key("What stands between items.", Joined.separator)


class SecretText(Strict):
    """Where a secret's value is read, each time it is needed. It is never written down."""

    env: VariableName | None = key("The environment variable that holds it.", examples=["MESH_TOKEN"])
    file: Line | None = key(
        "The file that holds it, relative to this document; one newline at its end is left out.",
        examples=["/run/secrets/mesh-token"],
    )

    @model_validator(mode="after")
    def _is_one(self) -> SecretText:
        if (self.env is None) == (self.file is None):
            said = f"expected one of env and file, got {'both' if self.env else 'none of them'}"
            raise PydanticCustomError("missing_one", "{said}", {"said": said, "hint": "write {env: MESH_TOKEN}"})
        return self


class EnvironmentText(Strict):
    """The keys that every kind has. Each kind adds its own in a subclass."""

    version: Version = needed("The version of this grammar: 1.")
    name: Identifier = needed("The environment's name.", examples=["etcd-lab"])
    kind: str = needed("What the members are.")
    class_name: Identifier | None = key(
        "Environments of one class are alike enough to compare runs. By default the name.", alias="class"
    )
    vars: dict[VariableName, Text] | None = key(
        "Values that an operator may set with `--var NAME=VALUE`, and their defaults: `${var.NAME}`.",
        EnvironmentDescription.vars,
        examples=[{"etcd": "etcd"}],
    )
    members: MembersText = needed("The members.", examples=[{"count": 3, "name": "etcd-${index}"}])
    ports: Ports | None = key(
        "Names of the ports that each member needs: `${member.port.NAME}`. Of an attached mesh: with their numbers.",
        examples=[["client", "peer"], {"client": 2379}],
    )
    env: dict[VariableName, Text] | None = key(
        "Environment variables of each member; of an attached mesh, of its commands. May hold templates."
    )
    secrets: dict[VariableName, SecretText] | None = key(
        "Values that must not be seen: `${secret.NAME}` in `env`, `command`, `do`, and in checks.",
        examples=[{"TOKEN": {"env": "MESH_TOKEN"}}],
    )
    joined: dict[Identifier, JoinedText] | None = key("Texts about all members: `${joined.NAME}`.")
    ready: ReadyText | None = key("When a member is ready.")
    roles: dict[Identifier, CheckText] | None = key("How to find who has a role: the members on which the check holds.")
    metrics: MetricsText | None = key("Where the members' metrics are.")
    tls: TlsText | None = key(
        "Certificates for members that are asked by HTTPS: their metrics, probes, roles and readiness. By default the system's "
        "authorities are believed, or those in `SSL_CERT_FILE`.",
        examples=[{"ca": "certificates/ca.pem"}],
    )
    named_levers: dict[Identifier, NamedLeverText] | None = key(
        "Levers of your own, by name: what the faults `lever` and `act` pull. They run only where commands are allowed.",
        examples=[
            {
                "switchover": {
                    "do": ["meshctl", "step-down", "${member.name}"],
                    "check": {"command": ["meshctl", "is-follower", "${member.name}"]},
                }
            }
        ],
    )
    lease: Line | None = key(
        "The lease that every run on it must hold, in the history that several machines share.",
        EnvironmentDescription.lease,
        examples=["staging"],
    )


OfKind = TypeVar("OfKind", bound=EnvironmentText)


@dataclass(frozen=True, slots=True, kw_only=True)
class KindDocument(Generic[OfKind]):
    """How the document of one kind is read. ``summary`` says in the reference what its members are.

    ``build`` gets what all kinds have, still without members, and completes it. ``lint`` tells what is wrong with the result.
    """

    summary: str
    grammar: type[OfKind]
    build: Callable[[OfKind, EnvironmentDescription], EnvironmentDescription]
    lint: Callable[[OfKind, EnvironmentDescription, At], None]
