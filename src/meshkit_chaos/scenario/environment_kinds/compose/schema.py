"""The YAML schema of ``kind: compose`` environment files."""

from typing import Annotated, Any

from pydantic import Discriminator, Field, Tag, model_validator
from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment_kinds.compose.settings import ComposeSettings
from meshkit_chaos.scenario.schema.binaries import BinaryText
from meshkit_chaos.scenario.schema.checks import ArgumentList
from meshkit_chaos.scenario.schema.environment import (
    MAX_MEMBERS,
    CountedMembers,
    EnvironmentText,
    MemberText,
)
from meshkit_chaos.scenario.schema.membership import DrainText, MembershipText
from meshkit_chaos.scenario.schema.processes import Ports, ReadyText
from meshkit_chaos.scenario.schema.proxies import Proxies, proxies_key
from meshkit_chaos.scenario.yaml.bindings import as_list_field
from meshkit_chaos.scenario.yaml.field_types import (
    TAG_PREFIX,
    Identifier,
    Line,
    PositiveDuration,
    Text,
    VariableName,
    optional_key,
    required_key,
)
from meshkit_chaos.scenario.yaml.strict_model import StrictModel

MAX_SERVICES = 20


class ComposeProjectText(StrictModel):
    """The Compose project: either files to deploy, or a project that is already running."""

    files: Annotated[list[Line], Field(min_length=1)] | None = optional_key(
        "Your Compose files, relative to this file. Later files override earlier ones.",
        as_list_field(ComposeSettings.files),
        examples=[["compose.yaml", "compose.chaos.yaml"]],
    )
    project: Line | None = optional_key(
        "Instead of `files`: the name of a project that is already running. Nothing is deployed or removed.",
        ComposeSettings.project,
        examples=["staging"],
    )
    profiles: list[Line] | None = optional_key("The Compose profiles to enable.", as_list_field(ComposeSettings.profiles))
    env_files: list[Line] | None = optional_key(
        "Files of environment variables to use instead of `.env`.", as_list_field(ComposeSettings.env_files)
    )
    variables: dict[VariableName, Text] | None = optional_key(
        "Variables to interpolate into the Compose files. May contain variables and secrets.",
        ComposeSettings.variables,
        examples=[{"TAG": "${var.tag}"}],
    )
    within: PositiveDuration | None = optional_key(
        "How long services may take to start, and then again to become healthy.", ComposeSettings.within
    )
    shared: list[Line] | None = optional_key(
        "The mounted paths and external volumes that runs may write to. Paths are relative to this file. Runs use a copy of "
        "all others.",
        as_list_field(ComposeSettings.shared),
        examples=[["./coverage"]],
    )
    host_ports: list[Annotated[int, Field(ge=1, le=65_535)]] | None = optional_key(
        "The ports of the host that services connect to. A run blocks the others. Published ports in this list keep their "
        "numbers in a run, and any other port requires `accept_risks: [outside-access]`. "
        "Required, even as an empty list, if a service names the host.",
        examples=[[7001, 7002]],
    )
    helper_image: Line | None = optional_key(
        "The image that blocks outbound connections and injects network faults. It must have `sh`, `sleep`, `nft` and `tc`. "
        "The default image is built on first use.",
        ComposeSettings.helper_image,
    )

    @model_validator(mode="after")
    def _require_files_or_project(self) -> ComposeProjectText:
        """Reject Compose settings that do not set exactly one of ``files`` (to deploy) and ``project`` (already running)."""
        if (self.files is None) == (self.project is None):
            message = f"expected one of files and project, got {'both' if self.files else 'neither'}"
            raise PydanticCustomError("missing_one", "{said}", {"said": message, "hint": "write {files: [compose.yaml]}"})
        return self


class ReplicatedMembers(StrictModel):
    """Members that are replicas of one service: `SERVICE-1`, `SERVICE-2` and so on."""

    service: Identifier = required_key("The name of the Compose service.", examples=["node"])
    replicas: Annotated[int, Field(ge=1, le=MAX_MEMBERS)] = required_key(
        "The number of replicas. This overrides the Compose file.", examples=[3]
    )
    command: ArgumentList | None = optional_key("The command of these members, instead of the common one.")
    env: dict[VariableName, Text] | None = optional_key(
        "Environment variables for these members, in addition to the common ones."
    )
    ports: Ports | None = optional_key("The ports of these members, instead of the common ones.")


def _entry_union_tag(value: Any) -> str | None:
    """Return the pydantic union tag for one entry of a list of members, or None if it has no valid form."""
    if isinstance(value, dict):
        return TAG_PREFIX + ("replicated" if "service" in value or "replicas" in value else "member")
    return TAG_PREFIX + "name" if isinstance(value, str) else None


_ENTRY_ERROR = "a member is a name, a mapping with the key name, or a mapping with service and replicas"
_ListEntry = Annotated[
    Annotated[Identifier, Tag(TAG_PREFIX + "name")]
    | Annotated[MemberText, Tag(TAG_PREFIX + "member")]
    | Annotated[ReplicatedMembers, Tag(TAG_PREFIX + "replicated")],
    Discriminator(_entry_union_tag, custom_error_type="union", custom_error_message=_ENTRY_ERROR),
]


def _members_union_tag(value: Any) -> str | None:
    """Return the pydantic union tag for a YAML ``members`` value (replicas, a count or a list), or else None."""
    if isinstance(value, dict):
        return TAG_PREFIX + ("counted" if "count" in value else "replicated")
    return TAG_PREFIX + "listed" if isinstance(value, list) else None


_MEMBERS_ERROR = "members are a mapping with service and replicas, or a list of services"
ServiceMembers = Annotated[
    Annotated[ReplicatedMembers, Tag(TAG_PREFIX + "replicated")]
    | Annotated[CountedMembers, Tag(TAG_PREFIX + "counted")]
    | Annotated[list[_ListEntry], Field(min_length=1, max_length=MAX_MEMBERS), Tag(TAG_PREFIX + "listed")],
    Discriminator(_members_union_tag, custom_error_type="union", custom_error_message=_MEMBERS_ERROR),
]


class OtherServiceText(StrictModel):
    """A Compose service that is monitored, but is not a member."""

    name: Identifier = required_key("The name by which scenarios refer to the service.", examples=["store"])
    service: Identifier | None = optional_key("The name of the Compose service, if it differs from `name`.", examples=["etcd1"])
    ports: Ports | None = optional_key("The service's ports inside the container.", examples=[{"client": 6379}])
    metrics: Line | None = optional_key("The URL of the service's metrics. May contain templates.")
    ready: ReadyText | None = optional_key("The service's readiness check. By default, Docker's health status is used.")


class ClientServiceText(OtherServiceText):
    """A Compose service that uses the members, or a command that sets them up."""

    once: bool | None = optional_key(
        "Whether the client runs once, and must exit with code 0 before the scenario starts.", default=False
    )
    command: ArgumentList | None = optional_key(
        "With `once`: a command to run in the container of `service`, or else of the first member. May contain templates."
    )
    env: dict[VariableName, Text] | None = optional_key("Environment variables for `command`. May contain templates.")


class ComposeText(EnvironmentText):
    """An environment file of `kind: compose`."""

    compose: ComposeProjectText = required_key("The Compose project.", examples=[{"files": ["compose.yaml"]}])
    members: ServiceMembers = required_key(  # type: ignore[assignment]  # also accepts replicas
        "The services that are members. Give a replicated service as `{service, replicas}`, alone or in the list.",
        examples=[{"service": "node", "replicas": 3}],
    )
    command: ArgumentList | None = optional_key(
        "The entry point and arguments of a member, instead of its service's. If you give only a program, the service's "
        "`command` is kept. May contain templates."
    )
    binaries: dict[Identifier, BinaryText] | None = optional_key(
        "Files and directories under test, to mount into the members. Use `${binary.NAME}` in `command` or `env`.",
        examples=[{"meshkit": {"path": "out/meshkit"}}],
    )
    dependencies: Annotated[list[OtherServiceText], Field(max_length=MAX_SERVICES)] | None = optional_key(
        "Services that the members depend on. Faults can target them.", examples=[[{"name": "store"}]]
    )
    clients: Annotated[list[ClientServiceText], Field(max_length=MAX_SERVICES)] | None = optional_key(
        "Services that send requests to the members during a run.", examples=[[{"name": "load"}]]
    )
    stop_within: PositiveDuration | None = optional_key(
        "How long a member may take to exit after its stop signal. The default is its service's `stop_grace_period`, or 10s."
    )
    proxies: Proxies | None = proxies_key()
    drain: DrainText | None = optional_key(
        "The request that drains a member before it is stopped by a fault with `drain: first`."
    )
    membership: MembershipText | None = optional_key("How members leave and join the cluster, through its own API.")
