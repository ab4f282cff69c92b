"""What an environment document says: members, how they start, how their readiness, roles and metrics are read.

Texts may hold templates, filled in at deployment: ``${member.name}``, ``${member.index}`` (from 1), ``${member.host}``,
``${member.dir}``, ``${member.port.NAME}``, ``${environment.dir}`` (the document's own folder), ``${var.NAME}``,
``${joined.NAME}``, ``${secret.NAME}``, ``${client.NAME.host}``, ``${client.NAME.port.PORT}``, the same of a ``dependency``,
``${certificate.FILE}``, and as a program ``${binary.NAME}``. A secret is only ever a reference here: its value is read where it
is used, and stands in no document, state or record.
"""

from __future__ import annotations

import re
from typing import Any, Final, Literal, TypeVar, cast

from msgspec import Struct

from meshkit_chaos.faults import LeverName
from meshkit_chaos.scenario.certificates import Certificates
from meshkit_chaos.scenario.metric_sources import ExternalMetrics, TlsFiles
from meshkit_chaos.slo import Check, Duration
from meshkit_chaos.slo.codec import convert

Settings = TypeVar("Settings", bound=Struct)
Backend = Literal["auto", "userspace", "netem"]
OwnClock = Literal["", "wall", "all"]
"""Which clocks of a member can be moved: none, the one that tells the time of day, or the monotonic one with it."""
Demand = Literal["required", "embeds-interpreter", "any"]
"""What is demanded of a binary: native code; that, or a program with its interpreter inside; or nothing."""


class MemberDescription(Struct, frozen=True, kw_only=True):
    """One member: an argument list (never a shell), environment variables, and the names of the ports it needs.

    ``files``: what is written below its folder when it is deployed, by path. ``user``: as whom it runs; empty: as we do.
    Of an attached mesh: ``host``, where it is reached, and ``numbers``, its ports as they are.
    """

    name: str
    command: tuple[str, ...]
    env: dict[str, str] = {}
    files: dict[str, str] = {}
    ports: tuple[str, ...] = ()
    host: str = ""
    numbers: dict[str, int] = {}
    user: str = ""


class Joined(Struct, frozen=True, kw_only=True):
    """A text made of one item a member: how one member is told of all (``--initial-cluster``), or of those in ``of``."""

    item: str
    separator: str = ","
    of: tuple[str, ...] = ()


class Ready(Struct, frozen=True, kw_only=True):
    """A member is ready when the check holds; deployment fails after ``within``."""

    check: Check
    within: Duration = Duration(20 * 10**9)


class Drain(Struct, frozen=True, kw_only=True):
    """What a member is asked before it ends in good order, and what holds once it is drained (None: the answer is enough)."""

    check: Check
    until: Check | None = None
    within: Duration = Duration(30 * 10**9)


class Metrics(Struct, frozen=True, kw_only=True):
    """Where each member exports Prometheus text, or the server that scrapes them (``external``; ``url`` is empty then).

    ``names``: metric names known to be there, for lint (empty: not known). ``exposition``: a saved page for the same, relative
    to the document. ``job``: the members' ``job`` label where no server adds one; empty means the environment's name.
    """

    url: str
    every: Duration = Duration(200 * 10**6)
    timeout: Duration = Duration(200 * 10**6)
    names: tuple[str, ...] = ()
    external: ExternalMetrics | None = None
    exposition: str = ""
    job: str = ""


class LeaseTerms(Struct, frozen=True, kw_only=True):
    """A leader leads for ``lasting`` once it took the lease, and renews it whenever ``renewed`` has passed.

    ``store``: the dependency that it stands in; empty where the members keep it among themselves.
    """

    lasting: Duration
    renewed: Duration
    store: str = ""


class SimulatedMesh(Struct, frozen=True, kw_only=True):
    """How the simulated mesh behaves, in virtual time. With a ``lease``, ``election`` begins when the lease has ended."""

    election: Duration = Duration(1500 * 10**6)
    rejoin: Duration = Duration(200 * 10**6)
    lease: LeaseTerms | None = None


class Network(Struct, frozen=True, kw_only=True):
    """Each member in a network namespace of its own. ``mtu``: of every link, in bytes. ``backend``: what shapes them."""

    mtu: int = 1500
    backend: Backend = "auto"


class SecretSource(Struct, frozen=True, kw_only=True):
    """Where a secret's value is read: exactly one of an environment variable and a file (relative to the document)."""

    env: str | None = None
    file: str | None = None


OF_BINARY: Final = re.compile(r"\$\{binary\.([^{}$\s]*)\}")
"""An argument that names a binary of the environment."""


class LeverCommand(Struct, frozen=True, kw_only=True):
    """What pulls one lever of an attached mesh: an argument list, and the lever that undoes it (None for an undo itself)."""

    do: tuple[str, ...]
    undo_with: LeverName | None = None


class NamedLeverDescription(Struct, frozen=True, kw_only=True):
    """A lever of the operator's own. ``check`` holds while it is in force; without ``undo``, once it is done.

    ``simulated``: what a simulated mesh, which runs no command, does instead.
    """

    do: tuple[str, ...]
    undo: tuple[str, ...] = ()
    check: Check
    within: Duration = Duration(30 * 10**9)
    simulated: Literal["nothing", "unavailable", "new-leader"] = "nothing"


class AnsweredCheck(Struct, frozen=True, kw_only=True):
    """A question about a member that has three answers: yes, no, and that it could not be told.

    Of a command: with ``prints`` it must end with status 0, and its first line decides; without, 0 is yes and 1 is no. Whatever
    else it does tells nothing. An HTTP or TCP check that does not hold is a no.
    """

    check: Check
    prints: str | None = None


class Observe(Struct, frozen=True, kw_only=True):
    """How a member of an attached mesh is seen. The last three are argument lists whose first line of output counts."""

    up: AnsweredCheck
    paused: AnsweredCheck | None = None
    identity: tuple[str, ...] = ()
    binary: tuple[str, ...] = ()
    configuration: tuple[str, ...] = ()


class BinaryDescription(Struct, frozen=True, kw_only=True):
    """An executable that members are. Paths are relative to the document; ``build`` is empty where nothing is built.

    ``runtime``: the runtime identifier it must be for (empty: the machine's).
    ``digest``: the SHA-256 it must have (empty: any).
    """

    name: str
    path: str
    build: tuple[str, ...] = ()
    folder: str = "."
    timeout: Duration = Duration(900 * 10**9)
    pass_on: tuple[str, ...] = ()
    forbid_output: tuple[str, ...] = ()
    runtime: str = ""
    native: Demand = "required"
    digest: str = ""
    sbom: str = ""


class ClientDescription(Struct, frozen=True, kw_only=True):
    """A program that is deployed with the mesh and uses it: it is scraped and fingerprinted, and no fault targets it.

    ``once``: it does its work while the mesh comes up, and ends.
    """

    name: str
    command: tuple[str, ...]
    env: dict[str, str] = {}
    ports: tuple[str, ...] = ()
    metrics: str = ""
    ready: Ready | None = None
    once: bool = False
    user: str = ""


class DependencyDescription(Struct, frozen=True, kw_only=True):
    """A service that the mesh needs: started before its members, watched as they are, and a target of faults by its name.

    ``command``: empty where it is only simulated.
    """

    name: str
    command: tuple[str, ...] = ()
    env: dict[str, str] = {}
    files: dict[str, str] = {}
    ports: tuple[str, ...] = ()
    metrics: str = ""
    ready: Ready | None = None
    user: str = ""


Described = MemberDescription | ClientDescription | DependencyDescription
"""Whoever is started with a mesh."""


class MembershipCall(Struct, frozen=True, kw_only=True):
    """A request about the mesh's list of members: ``url`` is of the member that is asked, ``body`` of the one it is about."""

    url: str
    method: str = "POST"
    body: str = ""


class MembershipList(Struct, frozen=True, kw_only=True):
    """The list, and how a member is found in it.

    ``entries``: where it stands in the answer; ``id``: what an entry is named by; ``key`` and ``equals``: what an entry holds
    that no other member's does, also before the member was ever started.
    """

    call: MembershipCall
    entries: str
    id: str
    key: str
    equals: str


class MembershipDescription(Struct, frozen=True, kw_only=True):
    """How members leave the mesh and join it: through its own interface, asked of any member that is up.

    ``remove`` may hold ``${member.id}``, from the list. ``env``: what a member that joins is started with besides.
    """

    list: MembershipList
    add: MembershipCall
    remove: MembershipCall
    env: dict[str, str] = {}
    within: Duration = Duration(30 * 10**9)


class EnvironmentDescription(Struct, frozen=True, kw_only=True):
    """A whole document. ``class_name`` is the explicit name of the environment class (runs of one class are comparable).

    ``tls``: whom to trust and what to show where members are asked by HTTPS.
    In a record and in a state file, ``vars`` are those that were in force; ``given`` names the ones that ``--var`` had set.
    ``lease``: the one that whoever breaks something there must hold, in the shared history (empty: none).
    ``disk``: bytes that each member has on a file system of its own; 0 where it has none.
    ``clock``: which clocks the members have of their own.
    ``lever_lag``: how long after a lever's command was given up what it asked for may still happen.
    ``settings``: what only its kind reads, as plain data, so that a new kind changes no record's format.
    """

    path: str
    digest: str
    name: str
    kind: str
    class_name: str
    members: tuple[MemberDescription, ...]
    vars: dict[str, str] = {}
    joined: dict[str, Joined] = {}
    ready: Ready | None = None
    roles: dict[str, Check] = {}
    metrics: Metrics | None = None
    logs: tuple[str, ...] = ()
    stop_within: Duration = Duration(2 * 10**9)
    simulated: SimulatedMesh | None = None
    env: dict[str, str] = {}
    secrets: dict[str, SecretSource] = {}
    levers: dict[LeverName, LeverCommand] = {}
    observe: Observe | None = None
    lever_timeout: Duration = Duration(30 * 10**9)
    lever_lag: Duration = Duration(30 * 10**9)
    binaries: dict[str, BinaryDescription] = {}
    clients: tuple[ClientDescription, ...] = ()
    network: Network | None = None
    membership: MembershipDescription | None = None
    tls: TlsFiles | None = None
    given: tuple[str, ...] = ()
    lease: str = ""
    certificates: Certificates | None = None
    named_levers: dict[str, NamedLeverDescription] = {}
    disk: int = 0
    clock: OwnClock = ""
    dependencies: tuple[DependencyDescription, ...] = ()
    drain: Drain | None = None
    settings: dict[str, Any] = {}

    def settings_as(self, form: type[Settings]) -> Settings:
        """``settings`` as the value that its kind stored there."""
        return cast(Settings, convert(self.settings, form))

    @property
    def everyone(self) -> tuple[Described, ...]:
        """All that are started: members, clients and dependencies."""
        return (*self.members, *self.others)

    @property
    def others(self) -> tuple[ClientDescription | DependencyDescription, ...]:
        """Those who are started with the members."""
        return (*self.clients, *self.dependencies)

    @property
    def lasting_clients(self) -> tuple[str, ...]:
        """The names of those that stay for as long as the mesh does."""
        return tuple(client.name for client in self.clients if not client.once)

    @property
    def services(self) -> tuple[str, ...]:
        """The names of its dependencies."""
        return tuple(dependency.name for dependency in self.dependencies)

    @property
    def ends_within(self) -> Duration:
        """How long an orderly end may take: to take the request to drain, to be done with it, and to end."""
        return self.stop_within + (self.drain.within * 2 if self.drain is not None else Duration(0))

    def ready_of(self, name: str) -> Ready | None:
        """When somebody who is started with the mesh is ready: a dependency and a client by what they say themselves."""
        return next((other.ready for other in self.others if other.name == name), self.ready)

    @property
    def longest_lever(self) -> Duration:
        """The longest time that a lever of the operator's own may take."""
        return max((lever.within for lever in self.named_levers.values()), default=Duration(0))

    @property
    def slowest_act(self) -> Duration:
        """How long anything that is done to a target here may take, besides the commands of an attached mesh."""
        return self.ends_within + self.longest_lever + self.longest_ready

    @property
    def longest_ready(self) -> Duration:
        """The longest time that a fault's target may take to get ready."""
        those = (self.ready, *(dependency.ready for dependency in self.dependencies))
        return max((ready.within for ready in those if ready is not None), default=Duration(0))


def binary_of(command: tuple[str, ...]) -> str:
    """The binary that a command runs; empty where it runs another program."""
    found = OF_BINARY.fullmatch(command[0]) if command else None
    return found[1] if found is not None else ""
