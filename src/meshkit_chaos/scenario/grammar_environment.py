"""The schema of the keys that environment files of every kind share, version 1."""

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
    """A number of identical members."""

    count: Annotated[int, Field(ge=1, le=MOST_MEMBERS)] = needed("The number of members.", examples=[3])
    name: Line = needed("A template for the members' names. `${index}` counts from 1.", examples=["etcd-${index}"])


class MemberText(Strict):
    """A member with settings of its own. Keys that it does not set have the values shared by all members."""

    name: Identifier = needed("The name of the member.")
    command: ArgumentList | None = key("The member's command, instead of the common one.")
    env: dict[VariableName, Text] | None = key("Environment variables for this member, in addition to the common ones.")
    files: Files | None = key("Files for this member, in addition to the common ones.")
    ports: Ports | None = key("The member's ports, instead of the common ones.")
    host: Line | None = key("The member's host, instead of the common `host` (only `kind: attached`).", examples=["10.0.0.1"])
    user: Line | None = user_key("this member runs, instead of the common user")


def _members_form(value: Any) -> str | None:
    """Return the union tag for a ``members`` value (a count or a list), or None if it is neither."""
    return TAG_MARK + ("counted" if isinstance(value, dict) else "listed") if isinstance(value, dict | list) else None


def _member_form(value: Any) -> str | None:
    """Return the union tag for one listed member (a name or a mapping), or None if it is neither."""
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
    """A string with one item for each member, such as the list of peer addresses that a member is started with."""

    item: Text = needed(
        "The text to generate for each member. May contain templates.",
        examples=["${member.name}=http://${member.host}:${member.port.peer}"],
    )
    of: Annotated[list[Line], Field(min_length=1)] | None = key(
        "Include only these members, in this order. By default, all members.", listed(Joined.of), examples=[["redis-1"]]
    )
    separator: Text | None = key("The separator between items.", Joined.separator)


class SecretText(Strict):
    """The source of a secret. The value is read each time it is needed, and is never stored."""

    env: VariableName | None = key("The environment variable that contains the secret.", examples=["MESH_TOKEN"])
    file: Line | None = key(
        "The file that contains the secret, relative to this file. One trailing newline is ignored.",
        examples=["/run/secrets/mesh-token"],
    )

    @model_validator(mode="after")
    def _is_one(self) -> SecretText:
        if (self.env is None) == (self.file is None):
            said = f"expected one of env and file, got {'both' if self.env else 'neither'}"
            raise PydanticCustomError("missing_one", "{said}", {"said": said, "hint": "write {env: MESH_TOKEN}"})
        return self


class EnvironmentText(Strict):
    """The keys that environment files of every kind have. Each kind adds its own in a subclass."""

    version: Version = needed("The version of the file format: 1.")
    name: Identifier = needed("The name of the environment.", examples=["etcd-lab"])
    kind: str = needed("The kind of environment, which determines how members are run.")
    class_name: Identifier | None = key(
        "The environment class. Runs are comparable if their environments have the same class. The default is the "
        "environment's name. Results record the class with a suffix that reflects the environment's kind, size and platform.",
        alias="class",
    )
    vars: dict[VariableName, Text] | None = key(
        "Variables and their default values. Refer to them as `${var.NAME}`, and set them with `--var NAME=VALUE`.",
        EnvironmentDescription.vars,
        examples=[{"etcd": "etcd"}],
    )
    members: MembersText = needed(
        "The members (nodes) of the system under test.", examples=[{"count": 3, "name": "etcd-${index}"}]
    )
    ports: Ports | None = key(
        "The names of the ports that each member needs. Refer to them as `${member.port.NAME}`. For an attached system, give "
        "their numbers too. Local processes get free ports, so `kind: process` takes names only.",
        examples=[["client", "peer"], {"client": 2379}],
    )
    env: dict[VariableName, Text] | None = key(
        "Environment variables for each member or, for an attached system, for its commands. May contain templates."
    )
    secrets: dict[VariableName, SecretText] | None = key(
        "Secret values, which are redacted from all output. Refer to them as `${secret.NAME}` in `env`, `command`, `do` and "
        "checks.",
        examples=[{"TOKEN": {"env": "MESH_TOKEN"}}],
    )
    joined: dict[Identifier, JoinedText] | None = key(
        "Strings that are built from all members, such as a list of peer URLs. Refer to them as `${joined.NAME}`."
    )
    ready: ReadyText | None = key("The readiness check of a member.")
    roles: dict[Identifier, CheckText] | None = key(
        "Roles such as leader, each with a check. A member has a role if that check succeeds on it."
    )
    metrics: MetricsText | None = key("Where to read the members' metrics.")
    tls: TlsText | None = key(
        "TLS settings for connections to members: metrics, probes, role checks and readiness checks. By default, the "
        "system's certificate authorities are trusted, or those in `SSL_CERT_FILE`.",
        examples=[{"ca": "certificates/ca.pem"}],
    )
    named_levers: dict[Identifier, NamedLeverText] | None = key(
        "Custom actions, by name, for the faults `lever` and `act`. They run only with `--allow-commands`.",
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
        "The name of a lease that every run in this environment must hold. Leases are stored in a history that several "
        "machines share.",
        EnvironmentDescription.lease,
        examples=["staging"],
    )


OfKind = TypeVar("OfKind", bound=EnvironmentText)


@dataclass(frozen=True, slots=True, kw_only=True)
class KindDocument(Generic[OfKind]):
    """The schema, builder and linter for the environment files of one kind.

    ``summary`` describes the kind in the reference. ``build`` completes the description that all kinds share, which has no
    members yet. ``lint`` reports problems in the result.
    """

    summary: str
    grammar: type[OfKind]
    build: Callable[[OfKind, EnvironmentDescription], EnvironmentDescription]
    lint: Callable[[OfKind, EnvironmentDescription, At], None]
