"""The YAML schema of ``kind: compose`` environment files."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.filling import listed
from meshkit_chaos.scenario.grammar_checks import ArgumentList
from meshkit_chaos.scenario.grammar_drain import DrainText
from meshkit_chaos.scenario.grammar_environment import MOST_MEMBERS, CountedMembers, EnvironmentText, ListedMember
from meshkit_chaos.scenario.grammar_marks import Discriminator, Field, Tag, model_validator
from meshkit_chaos.scenario.grammar_membership import MembershipText
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_native import BinaryText
from meshkit_chaos.scenario.grammar_started import Ports, ReadyText
from meshkit_chaos.scenario.grammar_values import TAG_MARK, Identifier, Line, Span, Text, VariableName, key, needed
from meshkit_chaos.scenario.kinds.compose.settings import STOP_WITHIN, ComposeSettings

_MOST_OTHERS = 20


class ComposeProjectText(Strict):
    """The Compose project: either files to deploy, or a project that is already running."""

    files: Annotated[list[Line], Field(min_length=1)] | None = key(
        "Your Compose files, relative to this file. Later files override earlier ones.",
        listed(ComposeSettings.files),
        examples=[["compose.yaml", "compose.chaos.yaml"]],
    )
    project: Line | None = key(
        "Instead of `files`: the name of a project that is already running. Nothing is deployed or removed.",
        ComposeSettings.project,
        examples=["staging"],
    )
    profiles: list[Line] | None = key("The Compose profiles to enable.", listed(ComposeSettings.profiles))
    env_files: list[Line] | None = key(
        "Files of environment variables to use instead of `.env`.", listed(ComposeSettings.env_files)
    )
    variables: dict[VariableName, Text] | None = key(
        "Variables to interpolate into the Compose files. May contain variables and secrets.",
        ComposeSettings.variables,
        examples=[{"TAG": "${var.tag}"}],
    )
    within: Span | None = key("How long services may take to start, and then again to become healthy.", ComposeSettings.within)
    helper_image: Line | None = key(
        "The image that injects network faults. It must have `sh`, `sleep`, `nft` and `tc`. The default image is built on "
        "first use.",
        ComposeSettings.helper_image,
    )

    @model_validator(mode="after")
    def _is_one(self) -> ComposeProjectText:
        if (self.files is None) == (self.project is None):
            said = f"expected one of files and project, got {'both' if self.files else 'neither'}"
            raise PydanticCustomError("missing_one", "{said}", {"said": said, "hint": "write {files: [compose.yaml]}"})
        return self


class ReplicatedMembers(Strict):
    """Members that are replicas of one service: `SERVICE-1`, `SERVICE-2` and so on."""

    service: Identifier = needed("The name of the Compose service.", examples=["node"])
    replicas: Annotated[int, Field(ge=1, le=MOST_MEMBERS)] = needed(
        "The number of replicas. This overrides the Compose file.", examples=[3]
    )


def _members_form(value: Any) -> str | None:
    """Return the union tag for a ``members`` value (replicas, a count or a list), or None if it is none of these."""
    if isinstance(value, dict):
        return TAG_MARK + ("counted" if "count" in value else "replicated")
    return TAG_MARK + "listed" if isinstance(value, list) else None


_MEMBERS_SAID = "members are a mapping with service and replicas, or a list of services"
ServiceMembers = Annotated[
    Annotated[ReplicatedMembers, Tag(TAG_MARK + "replicated")]
    | Annotated[CountedMembers, Tag(TAG_MARK + "counted")]
    | Annotated[list[ListedMember], Field(min_length=1, max_length=MOST_MEMBERS), Tag(TAG_MARK + "listed")],
    Discriminator(_members_form, custom_error_type="union", custom_error_message=_MEMBERS_SAID),
]


class OtherServiceText(Strict):
    """A Compose service that is monitored, but is not a member."""

    name: Identifier = needed("The name of the Compose service.", examples=["store"])
    ports: Ports | None = key("The service's ports inside the container.", examples=[{"client": 6379}])
    metrics: Line | None = key("The URL of the service's metrics. May contain templates.")
    ready: ReadyText | None = key("The service's readiness check. By default, Docker's health status is used.")


class ComposeText(EnvironmentText):
    """An environment file of `kind: compose`."""

    compose: ComposeProjectText = needed("The Compose project.", examples=[{"files": ["compose.yaml"]}])
    members: ServiceMembers = needed(  # type: ignore[assignment]  # also accepts replicas
        "The services that are members, or the replicas of one service.", examples=[{"service": "node", "replicas": 3}]
    )
    command: ArgumentList | None = key(
        "The entry point and arguments of a member, instead of its service's. If you give only a program, the service's "
        "`command` is kept. May contain templates."
    )
    binaries: dict[Identifier, BinaryText] | None = key(
        "Executables to mount into the members and run there. Use `${binary.NAME}` as the first argument of `command`.",
        examples=[{"meshkit": {"path": "out/meshkit"}}],
    )
    dependencies: Annotated[list[OtherServiceText], Field(max_length=_MOST_OTHERS)] | None = key(
        "Services that the members depend on. Faults can target them.", examples=[[{"name": "store"}]]
    )
    clients: Annotated[list[OtherServiceText], Field(max_length=_MOST_OTHERS)] | None = key(
        "Services that send requests to the members during a run.", examples=[[{"name": "load"}]]
    )
    stop_within: Span | None = key("How long a member may take to exit after its stop signal.", default=STOP_WITHIN)
    drain: DrainText | None = key("The request that drains a member before it is stopped by a fault with `drain: first`.")
    membership: MembershipText | None = key("How members leave and join the cluster, through its own API.")
