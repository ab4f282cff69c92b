"""The YAML schema of ``kind: process`` environment files, including dependencies and certificates."""

from typing import Annotated, Any, Literal

from pydantic import Discriminator, Field, Tag

from meshkit_chaos.scenario.environment.model import (
    ClientDescription,
    DependencyDescription,
    EnvironmentDescription,
    NetworkSettings,
)
from meshkit_chaos.scenario.environment.settings import DEFAULT_FILES, CertificateSettings
from meshkit_chaos.scenario.schema.binaries import BinaryText
from meshkit_chaos.scenario.schema.checks import ArgumentList
from meshkit_chaos.scenario.schema.environment import EnvironmentText
from meshkit_chaos.scenario.schema.membership import DrainText, MembershipText
from meshkit_chaos.scenario.schema.processes import Files, Ports, ReadyText, user_key
from meshkit_chaos.scenario.schema.proxies import Proxies, proxies_key
from meshkit_chaos.scenario.yaml.bindings import as_list_field
from meshkit_chaos.scenario.yaml.field_types import (
    TAG_PREFIX,
    DiskSize,
    Identifier,
    Line,
    PositiveDuration,
    Text,
    VariableName,
    optional_key,
    required_key,
)
from meshkit_chaos.scenario.yaml.strict_model import StrictModel

MAX_DEPENDENCIES = 20


class DependencyText(StrictModel):
    """A service that the members depend on, such as a message bus or a database."""

    name: Identifier = required_key(
        "The name of the dependency. Its metrics get this value in the label `member`.", examples=["store"]
    )
    command: ArgumentList | None = optional_key(
        "The dependency's command, as a list of arguments (no shell). May contain templates. Required, except in a simulated "
        "environment.",
        DependencyDescription.command,
    )
    env: dict[VariableName, Text] | None = optional_key(
        "The dependency's environment variables. May contain templates.", DependencyDescription.env
    )
    files: Files | None = optional_key(
        "Files to create at deployment, keyed by their path in the dependency's directory. May contain templates.",
        DependencyDescription.files,
    )
    ports: Ports | None = optional_key(
        "The names of the ports that the dependency needs. Its own settings refer to them as `${member.port.NAME}`, and "
        "others as `${dependency.store.port.NAME}`.",
        examples=[["client"]],
    )
    metrics: Line | None = optional_key(
        "The URL of the dependency's metrics. May contain templates.", DependencyDescription.metrics
    )
    ready: ReadyText | None = optional_key(
        "The dependency's readiness check. Without it, the deployment does not wait for the dependency."
    )
    user: Line | None = user_key("this dependency runs, instead of the common user")


MAX_NAMES = 50


class CertificateFilesText(StrictModel):
    """The paths of a member's certificate files, relative to its directory. Only the member's user can read them."""

    cert: Line | None = optional_key(
        "The path of the member's certificate, available as `${certificate.cert}`.", default=DEFAULT_FILES["cert"]
    )
    key_file: Line | None = optional_key(
        "The path of the member's private key, available as `${certificate.key}`.", default=DEFAULT_FILES["key"], alias="key"
    )
    authority: Line | None = optional_key(
        "The path of the certificate authority that the member should trust, available as `${certificate.authority}`.",
        default=DEFAULT_FILES["authority"],
    )
    pfx: Line | None = optional_key(
        "The path of the member's certificate and private key in PKCS#12 format, without a password, available as "
        "`${certificate.pfx}`.",
        default=DEFAULT_FILES["pfx"],
    )


class CertificatesText(StrictModel):
    """TLS certificates from a temporary certificate authority. Members, clients and probes each get their own."""

    port: Identifier | None = optional_key(
        "The port on which members serve their certificates with implicit TLS. The tool checks the served certificate there. "
        "Required if members have several ports.",
        examples=["client"],
    )
    names: Annotated[list[Line], Field(max_length=MAX_NAMES)] | None = optional_key(
        "Additional names and addresses for each certificate, besides the member's name and address. May contain templates.",
        as_list_field(CertificateSettings.names),
        examples=[["${member.name}.mesh.internal"]],
    )
    lifetime: PositiveDuration | None = optional_key("How long the certificates are valid.", CertificateSettings.lifetime)
    key_kind: Literal["ec", "rsa"] | None = optional_key(
        "The key type: P-256, or RSA with 2048 bits.", CertificateSettings.key, alias="key"
    )
    files: CertificateFilesText | None = optional_key("The paths of a member's certificate files.")
    reload: Literal["hup", "usr1", "usr2"] | None = optional_key(
        "The signal that makes a member reload its certificate files. Omit it if members reload the files automatically, or "
        "read them only at startup.",
        examples=["hup"],
    )


MAX_CLIENTS = 20


class ClientText(StrictModel):
    """A client that is deployed with the system under test, such as a load generator."""

    name: Identifier = required_key(
        "The name of the client. Its metrics get this value in the label `member`.", examples=["load"]
    )
    command: ArgumentList = required_key("The client's command, as a list of arguments (no shell). May contain templates.")
    env: dict[VariableName, Text] | None = optional_key(
        "The client's environment variables. May contain templates.", ClientDescription.env
    )
    ports: Ports | None = optional_key(
        "The names of the ports that the client needs. Refer to them as `${member.port.NAME}`.", examples=[["metrics"]]
    )
    metrics: Line | None = optional_key("The URL of the client's metrics. May contain templates.", ClientDescription.metrics)
    ready: ReadyText | None = optional_key(
        "The client's readiness check. Without it, the deployment does not wait for the client."
    )
    user: Line | None = user_key("this client runs, instead of the common user")
    once: bool | None = optional_key(
        "The client runs once and exits, for example to form the cluster. The next client starts afterwards. A non-zero exit "
        "code fails the deployment.",
        ClientDescription.once,
    )


class NetworkText(StrictModel):
    """Optional settings for the members' private network."""

    mtu: Annotated[int, Field(ge=576, le=65_521)] | None = optional_key("The MTU of every link, in bytes.", NetworkSettings.mtu)
    backend: Literal["auto", "userspace", "netem"] | None = optional_key(
        "What injects network faults: the tool's own software switch (`userspace`), or the kernel's `netem`. `auto` uses the "
        "switch.",
        NetworkSettings.backend,
    )


def _network_union_tag(value: Any) -> str | None:
    return TAG_PREFIX + ("settings" if isinstance(value, dict) else "word") if isinstance(value, dict | str) else None


AnyNetwork = Annotated[
    Annotated[Literal["isolated"], Tag(TAG_PREFIX + "word")] | Annotated[NetworkText, Tag(TAG_PREFIX + "settings")],
    Discriminator(
        _network_union_tag, custom_error_type="union", custom_error_message="`network` is the word isolated, or a mapping"
    ),
]


class ProcessText(EnvironmentText):
    """An environment file of `kind: process`, whose members are processes on this machine."""

    command: ArgumentList | None = optional_key(
        "The command that starts a member, as a list of arguments (no shell). May contain templates."
    )
    user: Line | None = user_key("members, clients and dependencies run")
    files: Files | None = optional_key(
        "Files to create for each member, keyed by their path in its directory. They are written once, at deployment, so a "
        "restarted member keeps its own changes. May contain templates.",
        examples=[{"mesh.conf": "listen ${member.host}:${member.port.client}\n"}],
    )
    logs: list[Line] | None = optional_key(
        "Log files to collect in addition to standard output, relative to the member's directory.",
        as_list_field(EnvironmentDescription.logs),
        examples=[["data/x.log"]],
    )
    stop_within: PositiveDuration | None = optional_key(
        "How long a member may take to exit after its main process receives SIGTERM.", EnvironmentDescription.stop_within
    )
    proxies: Proxies | None = proxies_key()
    drain: DrainText | None = optional_key(
        "The request that drains a member before it is stopped by a fault with `drain: first`.",
        examples=[{"http": {"method": "POST", "url": "http://${member.host}:${member.port.control}/drain"}}],
    )
    binaries: dict[Identifier, BinaryText] | None = optional_key(
        "The files and directories under test. Use `${binary.NAME}` in `command`, `env` or `files`.",
        examples=[{"meshkit": {"path": "out/meshkit"}}],
    )
    clients: Annotated[list[ClientText], Field(max_length=MAX_CLIENTS)] | None = optional_key(
        "Programs that are deployed with the members and send them requests during a run, such as load generators."
    )
    dependencies: Annotated[list[DependencyText], Field(max_length=MAX_DEPENDENCIES)] | None = optional_key(
        "Services that the members depend on, such as a message bus or a store. They start before the members, and faults "
        "can target them.",
        examples=[[{"name": "store", "command": ["redis-server", "--port", "${member.port.client}"], "ports": ["client"]}]],
    )
    network: AnyNetwork | None = optional_key(
        "Put each member in its own network namespace, so that network faults can be injected (only `kind: process`). Write "
        "`isolated`, or a mapping with settings. `${member.host}` is then the member's own address.",
        examples=["isolated"],
    )
    disk: DiskSize | None = optional_key(
        "Give each member and dependency its own file system of this size, at `${member.dir}` (only `kind: process`). Faults "
        "can then fill it or slow it down without affecting the machine's disk, on which it uses only the space that is "
        "written. Requires root.",
        examples=["256mb"],
    )
    clock: Literal["wall", "all"] | None = optional_key(
        "Give each member its own clock, which faults can change (only `kind: process`). `wall` changes only the time of "
        "day, and `all` also changes the monotonic clock. Requires `libfaketime`, and members that read the time through the "
        "C library.",
        examples=["wall"],
    )
    membership: MembershipText | None = optional_key(
        "How members leave and join the cluster, through its own API. Required for the fault `membership-surge`."
    )
    certificates: CertificatesText | None = optional_key(
        "Issue TLS certificates for the members in each run (only `kind: process`). `${certificate.cert}`, "
        "`${certificate.key}`, `${certificate.pfx}` and `${certificate.authority}` are the paths of a member's files. The "
        "tool's own checks trust these certificates. Required for certificate faults.",
        examples=[{"port": "client"}],
    )
