"""The frozen contents of an environment file: its members, how they start, and how they are observed.

Strings may contain templates, which are expanded at deployment: ``${member.name}``, ``${member.index}`` (from 1),
``${member.host}``, ``${member.dir}``, ``${member.port.NAME}``, ``${environment.dir}`` (the file's directory), ``${var.NAME}``,
``${joined.NAME}``, ``${secret.NAME}``, ``${client.NAME.host}``, ``${client.NAME.port.PORT}``, the same two for a
``dependency``, ``${proxy.NAME.host}``, ``${proxy.NAME.port}``, ``${certificate.FILE}``, and ``${binary.NAME}``.

Secrets are only references here. Their values are read when they are used, and never appear in a YAML file, state file or
record.
"""

from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Any, Final, Literal, cast

from msgspec import UNSET, Struct, UnsetType

from meshkit_chaos.faults import LeverName
from meshkit_chaos.scenario.environment.settings import (
    CertificateSettings,
    ExternalMetrics,
    ProxySettings,
    TlsFiles,
    UpgradeSettings,
)
from meshkit_chaos.slo import Check, Duration
from meshkit_chaos.slo.json_codec import convert

NetworkBackend = Literal["auto", "userspace", "netem"]
ClockScope = Literal["", "wall", "all"]
"""Which of a member's clocks a fault can change: none, the wall clock, or the wall and monotonic clocks."""
NativeRequirement = Literal["required", "embeds-interpreter", "any"]
"""Which binaries are accepted: only native code, also programs with a bundled interpreter, or any file."""


class MemberDescription(Struct, frozen=True, kw_only=True):
    """The configuration of one member: its command (no shell), environment variables and port names.

    ``files`` are written into its directory at deployment, keyed by path. ``user`` is the user that it runs as; empty means the
    current user. In an attached environment, ``host`` is its address and ``numbers`` are its port numbers.
    """

    name: str
    command: tuple[str, ...]
    env: dict[str, str] = {}
    files: dict[str, str] = {}
    ports: tuple[str, ...] = ()
    host: str = ""
    numbers: dict[str, int] = {}
    user: str = ""


class JoinedTemplate(Struct, frozen=True, kw_only=True):
    """A string that joins one templated item per member, such as etcd's ``--initial-cluster``.

    ``of`` limits it to the named members.
    """

    item: str
    separator: str = ","
    of: tuple[str, ...] = ()


class ReadinessCheck(Struct, frozen=True, kw_only=True):
    """The check that shows a member is ready. Deployment fails if it does not succeed in ``within``."""

    check: Check
    within: Duration = Duration(20 * 10**9)


class DrainSettings(Struct, frozen=True, kw_only=True):
    """The request that drains a member before a graceful stop, and the check ``until`` that draining has finished.

    If ``until`` is None, a successful response to the request is enough.
    """

    check: Check
    until: Check | None = None
    within: Duration = Duration(30 * 10**9)


DEFAULT_PAGE_AGE: Final = Duration(500 * 10**6)
"""OpenTelemetry's .NET exporter reuses a page for 300 ms by default."""


class MetricsSettings(Struct, frozen=True, kw_only=True):
    """The source of the members' metrics: a URL to scrape on each member, or an ``external`` server.

    ``url`` is empty if ``external`` is set. For lint, ``names`` lists the known metric names (empty if unknown), and
    ``exposition`` is a saved metrics page, relative to the environment file. ``job`` is the members' ``job`` label if no server
    adds one; empty means the environment's name. ``page_age`` is how long an exporter may reuse a page.
    """

    url: str
    every: Duration = Duration(200 * 10**6)
    timeout: Duration = Duration(200 * 10**6)
    names: tuple[str, ...] = ()
    external: ExternalMetrics | None = None
    exposition: str = ""
    job: str = ""
    page_age: Duration | UnsetType = UNSET


class LeaderLease(Struct, frozen=True, kw_only=True):
    """A simulated leader's lease, which is valid for ``lasting`` and is renewed at the interval ``renewed``.

    ``store`` is the dependency that stores the lease, or empty if the members grant it themselves.
    """

    lasting: Duration
    renewed: Duration
    store: str = ""


class SimulatedMesh(Struct, frozen=True, kw_only=True):
    """The timing of a simulated cluster: how long a leader ``election`` and a restarted member's ``rejoin`` take.

    Times are virtual. With a leader ``lease``, the election starts when the lease expires.
    """

    election: Duration = Duration(1500 * 10**6)
    rejoin: Duration = Duration(200 * 10**6)
    lease: LeaderLease | None = None


class NetworkSettings(Struct, frozen=True, kw_only=True):
    """Settings for an isolated network, in which each member has its own network namespace.

    ``mtu`` applies to every link, in bytes. ``backend`` is the mechanism that injects network faults.
    """

    mtu: int = 1500
    backend: NetworkBackend = "auto"


class SecretSource(Struct, frozen=True, kw_only=True):
    """The source of a secret: either an environment variable, or a file relative to the environment file."""

    env: str | None = None
    file: str | None = None


class LeverCommand(Struct, frozen=True, kw_only=True):
    """The user's command for one action (lever), such as kill, on a member of a system that is already running.

    ``undo_with`` names the action that undoes it, and is None for an action that is itself an undo.
    """

    do: tuple[str, ...]
    undo_with: LeverName | None = None


class NamedLeverDescription(Struct, frozen=True, kw_only=True):
    """A custom action (lever) on a member, which the user defines with the commands ``do`` and ``undo``.

    ``check`` succeeds while the action is in effect or, without ``undo``, once it is complete. ``simulated`` is its effect in a
    simulated environment, which runs no commands.
    """

    do: tuple[str, ...]
    undo: tuple[str, ...] = ()
    check: Check
    within: Duration = Duration(30 * 10**9)
    simulated: Literal["nothing", "unavailable", "new-leader"] = "nothing"


class StateCheck(Struct, frozen=True, kw_only=True):
    """A check of a member's state, whose result is yes, no or unknown.

    With ``prints``, a command must exit with code 0 and its first line of output decides. Without it, exit code 0 means yes and
    1 means no. Anything else is unknown. A failed HTTP or TCP check means no.
    """

    check: Check
    prints: str | None = None


class ObserveSettings(Struct, frozen=True, kw_only=True):
    """The user's checks and commands that observe a member's state in an already running (attached) system.

    ``identity``, ``binary`` and ``configuration`` are commands whose first line of output is the result.
    """

    up: StateCheck
    paused: StateCheck | None = None
    identity: tuple[str, ...] = ()
    binary: tuple[str, ...] = ()
    configuration: tuple[str, ...] = ()


class BinaryDescription(Struct, frozen=True, kw_only=True):
    """A file or directory that members run or read, and how to build and verify it.

    Paths are relative to the environment file. ``build`` is empty if nothing is built. ``runtime`` is the required runtime
    identifier (empty: this machine's). ``digest`` is the required SHA-256 (empty: any). ``include`` lists git-ignored
    paths in a directory that are part of the build.
    """

    name: str
    path: str
    build: tuple[str, ...] = ()
    folder: str = "."
    timeout: Duration = Duration(900 * 10**9)
    pass_on: tuple[str, ...] = ()
    forbid_output: tuple[str, ...] = ()
    runtime: str = ""
    native: NativeRequirement = "required"
    digest: str = ""
    sbom: str = ""
    include: tuple[str, ...] | UnsetType = UNSET


class ClientDescription(Struct, frozen=True, kw_only=True):
    """A client program that is deployed with the system under test and uses it.

    It is scraped and fingerprinted, but faults cannot target it. With ``once``, it runs during deployment and then exits.
    """

    name: str
    command: tuple[str, ...]
    env: dict[str, str] = {}
    ports: tuple[str, ...] = ()
    metrics: str = ""
    ready: ReadinessCheck | None = None
    once: bool = False
    user: str = ""


class DependencyDescription(Struct, frozen=True, kw_only=True):
    """A service that the system under test depends on, such as a data store.

    It starts before the members and is monitored like them. Faults can target it by name. ``command`` is empty if it is only
    simulated.
    """

    name: str
    command: tuple[str, ...] = ()
    env: dict[str, str] = {}
    files: dict[str, str] = {}
    ports: tuple[str, ...] = ()
    metrics: str = ""
    ready: ReadinessCheck | None = None
    user: str = ""


ProgramDescription = MemberDescription | ClientDescription | DependencyDescription
"""Any program that is started with the system under test."""


class MembershipCall(Struct, frozen=True, kw_only=True):
    """An HTTP request that reads or changes the cluster's member list.

    Templates in ``url`` refer to the member that receives the request, and those in ``body`` to the member that joins or
    leaves.
    """

    url: str
    method: str = "POST"
    body: str = ""


class MembershipList(Struct, frozen=True, kw_only=True):
    """The request for the cluster's member list, and how to find a member in the response.

    ``entries`` is the path of the list, and ``id`` is the field with an entry's id. A member's entry is the one whose ``key``
    field has the value ``equals``, even before that member has started.
    """

    call: MembershipCall
    entries: str
    id: str
    key: str
    equals: str


class MembershipDescription(Struct, frozen=True, kw_only=True):
    """The API requests that remove a member from the cluster and add it again. Any running member can serve them.

    ``remove`` may contain ``${member.id}``, which comes from the member list. ``env`` holds extra environment variables for a
    joining member.
    """

    list: MembershipList
    add: MembershipCall
    remove: MembershipCall
    env: dict[str, str] = {}
    within: Duration = Duration(30 * 10**9)


RiskName = Literal[
    "changed-mounts",
    "data-loss",
    "outbound-connections",
    "outside-access",
    "pod-replacement",
    "replaced-image",
    "shared-labels",
    "unmeasured-memory",
    "unseen-drift",
    "unseen-loss",
    "unseen-outage",
]
"""The reasons to reject a run that an environment file can accept."""


class EnvironmentDescription(Struct, frozen=True, kw_only=True):
    """The frozen contents of an environment file.

    * ``class_name``: the environment class. Runs of the same class are comparable.
    * ``tls``: the trusted authorities and the client certificate for HTTPS requests to members.
    * ``vars``: in a record or state file, the values that were in effect. ``given`` names those set with ``--var``.
    * ``lease``: the lease in the shared history that a run must hold (empty: none).
    * ``disk``: the size in bytes of each member's own file system (0: none).
    * ``clock``: which clocks each member has of its own.
    * ``lever_lag``: how long after an action timed out its effect may still occur.
    * ``redact``: whether a variable, header or option is a credential, where its name does not show that.
    * ``settings``: kind-specific settings as plain data, so that a new kind does not change the record format.
    """

    path: str
    digest: str
    name: str
    kind: str
    class_name: str
    members: tuple[MemberDescription, ...]
    vars: dict[str, str] = {}
    joined: dict[str, JoinedTemplate] = {}
    ready: ReadinessCheck | None = None
    roles: dict[str, Check] = {}
    metrics: MetricsSettings | None = None
    logs: tuple[str, ...] = ()
    stop_within: Duration = Duration(2 * 10**9)
    simulated: SimulatedMesh | None = None
    env: dict[str, str] = {}
    secrets: dict[str, SecretSource] = {}
    levers: dict[LeverName, LeverCommand] = {}
    observe: ObserveSettings | None = None
    lever_timeout: Duration = Duration(30 * 10**9)
    lever_lag: Duration = Duration(30 * 10**9)
    binaries: dict[str, BinaryDescription] = {}
    clients: tuple[ClientDescription, ...] = ()
    network: NetworkSettings | None = None
    membership: MembershipDescription | None = None
    tls: TlsFiles | None = None
    given: tuple[str, ...] = ()
    lease: str = ""
    certificates: CertificateSettings | None = None
    named_levers: dict[str, NamedLeverDescription] = {}
    disk: int = 0
    clock: ClockScope = ""
    dependencies: tuple[DependencyDescription, ...] = ()
    drain: DrainSettings | None = None
    settings: dict[str, Any] = {}
    upgrade: UpgradeSettings | UnsetType = UNSET
    accepted_risks: tuple[str, ...] | UnsetType = UNSET
    redact: dict[str, bool] | UnsetType = UNSET
    proxies: dict[str, ProxySettings] | UnsetType = UNSET
    may_exit: tuple[str, ...] | UnsetType = UNSET

    def select_may_exit(self, names: Iterable[str]) -> frozenset[str]:
        """Return those of the members and dependencies that are designed to exit."""
        return frozenset(name for name in names if any(fnmatchcase(name, pattern) for pattern in self.may_exit or ()))

    def settings_as[Settings: Struct](self, settings_type: type[Settings]) -> Settings:
        """Return the ``settings`` that are specific to this kind of environment, converted from plain data to a struct."""
        return cast(Settings, convert(self.settings, settings_type))

    @property
    def all_programs(self) -> tuple[ProgramDescription, ...]:
        """All members, clients and dependencies."""
        return (*self.members, *self.others)

    @property
    def others(self) -> tuple[ClientDescription | DependencyDescription, ...]:
        """The environment's programs that are not members: its clients and its dependencies."""
        return (*self.clients, *self.dependencies)

    @property
    def all_proxies(self) -> dict[str, ProxySettings]:
        """The proxies, by the name of the member or dependency behind each."""
        return self.proxies or {}

    def callers_of(self, service: str) -> tuple[ProgramDescription, ...]:
        """Return the programs that must use the proxy of a service. One-off clients have exited before any fault."""
        exempt = {service, *self.all_proxies[service].direct, *(client.name for client in self.clients if client.once)}
        return tuple(program for program in self.all_programs if program.name not in exempt)

    @property
    def long_running_clients(self) -> tuple[str, ...]:
        """The names of the clients that run for as long as the system does."""
        return tuple(client.name for client in self.clients if not client.once)

    @property
    def dependency_names(self) -> tuple[str, ...]:
        """The names of the services, such as a data store, that the system under test depends on."""
        return tuple(dependency.name for dependency in self.dependencies)

    @property
    def graceful_stop_timeout(self) -> Duration:
        """The longest time that stopping a member gracefully may take: the drain request, the drain itself, and the exit."""
        return self.stop_within + (self.drain.within * 2 if self.drain is not None else Duration(0))

    def readiness_check_of(self, name: str) -> ReadinessCheck | None:
        """Return the readiness check of a member, client or dependency. Clients and dependencies have their own."""
        return next((other.ready for other in self.others if other.name == name), self.ready)

    @property
    def longest_named_lever_timeout(self) -> Duration:
        """The longest timeout among the environment's user-defined actions (``named_levers``)."""
        return max((lever.within for lever in self.named_levers.values()), default=Duration(0))

    @property
    def max_action_duration(self) -> Duration:
        """The longest time that an action on a member, such as a stop or a start, may take.

        This excludes the user's commands for an already running (attached) system.
        """
        return self.graceful_stop_timeout + self.longest_named_lever_timeout + self.longest_readiness_timeout

    @property
    def longest_readiness_timeout(self) -> Duration:
        """The longest time that a member or dependency may take to become ready."""
        checks = (self.ready, *(dependency.ready for dependency in self.dependencies))
        return max((ready.within for ready in checks if ready is not None), default=Duration(0))
