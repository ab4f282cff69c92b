"""The keys of an environment of local processes: how members and clients are started, and what they are given."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from meshkit_chaos.scenario.environment import (
    ClientDescription,
    EnvironmentDescription,
    Network,
)
from meshkit_chaos.scenario.filling import listed
from meshkit_chaos.scenario.grammar_checks import ArgumentList
from meshkit_chaos.scenario.grammar_drain import DrainText
from meshkit_chaos.scenario.grammar_environment import EnvironmentText
from meshkit_chaos.scenario.grammar_marks import Discriminator, Field, Tag
from meshkit_chaos.scenario.grammar_membership import MembershipText
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_native import BinaryText
from meshkit_chaos.scenario.grammar_started import Files, Ports, ReadyText, user_key
from meshkit_chaos.scenario.grammar_values import TAG_MARK, Identifier, Line, Size, Span, Text, VariableName, key, needed
from meshkit_chaos.scenario.kinds.process.grammar_certificates import CertificatesText
from meshkit_chaos.scenario.kinds.process.grammar_dependencies import MOST_DEPENDENCIES, DependencyText

MOST_CLIENTS = 20


class ClientText(Strict):
    """A program that is deployed with the mesh and uses it, such as a load generator.

    Clients start in their order, once all members are ready, or after a third of the members' `within` if they are not.
    It is no member: no fault hits it, it has no role, and it does not count. It is scraped, and it must stay as it was.
    """

    name: Identifier = needed("Its name; the label `member` of its metrics.", examples=["load"])
    command: ArgumentList = needed("How it is started: an argument list, never a shell. May hold templates.")
    env: dict[VariableName, Text] | None = key("Its environment variables. May hold templates.", ClientDescription.env)
    ports: Ports | None = key("Names of the ports that it needs: `${member.port.NAME}`.", examples=[["metrics"]])
    metrics: Line | None = key("Where its metrics are. May hold templates.", ClientDescription.metrics)
    ready: ReadyText | None = key("When it is ready. Without it, it is not waited for.")
    user: Line | None = user_key("it runs, instead of the common one")
    once: bool | None = key(
        "It does something once, such as forming the cluster, and ends. The next client starts after that; any exit status but "
        "0 fails the deployment.",
        ClientDescription.once,
    )


class NetworkText(Strict):
    """The members' own network, where something about it is to be said."""

    mtu: Annotated[int, Field(ge=576, le=65_521)] | None = key("The largest packet of every link, in bytes.", Network.mtu)
    backend: Literal["auto", "userspace", "netem"] | None = key(
        "What shapes links: the tool's own switch (`userspace`), or the kernel's `netem`. `auto` takes the switch.",
        Network.backend,
    )


def _network_form(value: Any) -> str | None:
    return TAG_MARK + ("settings" if isinstance(value, dict) else "word") if isinstance(value, dict | str) else None


AnyNetwork = Annotated[
    Annotated[Literal["isolated"], Tag(TAG_MARK + "word")] | Annotated[NetworkText, Tag(TAG_MARK + "settings")],
    Discriminator(
        _network_form, custom_error_type="union", custom_error_message="a network is the word isolated, or a mapping"
    ),
]


class ProcessText(EnvironmentText):
    """A whole document of `kind: process`."""

    command: ArgumentList | None = key("How a member is started: an argument list, never a shell. May hold templates.")
    user: Line | None = user_key("members, clients and dependencies run")
    files: Files | None = key(
        "Files of each member, by their paths below its folder: written when it is deployed, and then the member's own. A "
        "restarted member finds them as it left them. May hold templates.",
        examples=[{"mesh.conf": "listen ${member.host}:${member.port.client}\n"}],
    )
    logs: list[Line] | None = key(
        "Files to keep besides standard output, relative to the member's folder.",
        listed(EnvironmentDescription.logs),
        examples=[["data/x.log"]],
    )
    stop_within: Span | None = key(
        "How long a member may take to end after its main process was asked to.", EnvironmentDescription.stop_within
    )
    drain: DrainText | None = key(
        "What a member is asked before it ends, where a fault says `drain: first`.",
        examples=[{"http": {"method": "POST", "url": "http://${member.host}:${member.port.control}/drain"}}],
    )
    binaries: dict[Identifier, BinaryText] | None = key(
        "The executables that members are: `${binary.NAME}` as the first argument of a command.",
        examples=[{"meshkit": {"path": "out/meshkit"}}],
    )
    clients: Annotated[list[ClientText], Field(max_length=MOST_CLIENTS)] | None = key(
        "Programs that use the mesh while it is broken, deployed with it."
    )
    dependencies: Annotated[list[DependencyText], Field(max_length=MOST_DEPENDENCIES)] | None = key(
        "Services that the mesh needs, such as a bus or a store: started before its members, and a target of faults.",
        examples=[[{"name": "store", "command": ["redis-server", "--port", "${member.port.client}"], "ports": ["client"]}]],
    )
    network: AnyNetwork | None = key(
        "Each member in a network of its own, whose links can be shaped (only `kind: process`): `isolated`, or with settings. "
        "`${member.host}` is then the member's own address.",
        examples=["isolated"],
    )
    disk: Size | None = key(
        "A file system of its own for each member and dependency, at `${member.dir}`, of this size (only `kind: process`): it "
        "can be full or slow without harm to the machine's disk, of which it takes only what is written. Needs root.",
        examples=["256mb"],
    )
    clock: Literal["wall", "all"] | None = key(
        "Each member has a clock of its own, which faults can move (only `kind: process`). `wall`: the one that tells the time "
        "of day. `all`: the monotonic one moves with it. Needs `libfaketime`, and members that ask the C library for the time.",
        examples=["wall"],
    )
    membership: MembershipText | None = key(
        "How members leave the mesh and join it again, through its own interface. Needed for the fault `membership-surge`."
    )
    certificates: CertificatesText | None = key(
        "Certificates that each run issues for its members (only `kind: process`): `${certificate.cert}`, "
        "`${certificate.key}` and `${certificate.authority}` are where a member finds them. Whoever observes it believes them. "
        "Needed for the faults of certificates.",
        examples=[{"port": "client"}],
    )
