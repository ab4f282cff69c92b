"""The addresses of an isolated network, and the messages on its control socket."""

import hashlib
from collections.abc import Sequence
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.faults import PacketCounts, Shape, Unshape
from meshkit_chaos.scenario.environment.model import NetworkBackend
from meshkit_chaos.slo.json_codec import decode

Transport = Literal["tcp", "udp"]
MAX_MESSAGE_BYTES: Final = 4 * 1024 * 1024
SOCKET: Final = "network.socket"


class LabSettings(Struct, frozen=True, kw_only=True):
    """The settings of an isolated test network of namespaces, passed as the argument of the process that hosts it.

    ``ports`` holds port numbers by member and port name. If ``tied`` is true, the process exits and removes its directory when
    its stdin closes, because no other process knows of it.
    """

    folder: str
    addresses: dict[str, str]
    mtu: int
    backend: NetworkBackend
    tied: bool = False
    ports: dict[str, dict[str, int]] = {}


class SwitchReady(Struct, frozen=True, kw_only=True, tag_field="said", tag="ready"):
    """The message that the process hosting an isolated network prints first, once the network is up.

    ``user`` means that the process has its own user namespace.
    """

    backend: Literal["userspace", "netem"]
    user: bool


class ChangeRequest(Struct, frozen=True, kw_only=True, tag_field="asked", tag="change"):
    """A request to an isolated network's process to add or remove one fault's rules, such as delay or packet loss."""

    call: Shape | Unshape


class CountsRequest(Struct, frozen=True, kw_only=True, tag_field="asked", tag="look"):
    """A request to an isolated network's process for its active network faults and how many packets each affected."""


class SocketRequest(Struct, frozen=True, kw_only=True, tag_field="asked", tag="door"):
    """A request to an isolated network's process for a socket inside a member's network namespace.

    The socket reaches that member directly, unaffected by network faults, and other members as that member does.
    """

    member: str
    kind: Transport = "tcp"


class NamespaceRequest(Struct, frozen=True, kw_only=True, tag_field="asked", tag="enter"):
    """A request for the descriptor of a member's network namespace, preceded by the user namespace if there is one."""

    member: str


class DoneReply(Struct, frozen=True, kw_only=True, tag_field="said", tag="done"):
    """The reply of an isolated network's process to a control request that succeeded."""


class CountsReply(Struct, frozen=True, kw_only=True, tag_field="said", tag="in-force"):
    """The reply that lists how many packets each active network fault affected, by sending member and fault name."""

    layers: dict[str, dict[str, PacketCounts]]


class ErrorReply(Struct, frozen=True, kw_only=True, tag_field="said", tag="refused"):
    """The reply of an isolated network's process to a control request that failed.

    The process also prints it as its first line if the network could not be created.
    """

    reason: str
    hint: str = ""


Request = ChangeRequest | CountsRequest | SocketRequest | NamespaceRequest
Reply = DoneReply | CountsReply | ErrorReply | SwitchReady


def decode_request(data: bytes) -> Request:
    """Decode a JSON request on an isolated network's control socket. Raises msgspec.MsgspecError or ValueError."""
    request: Request = decode(data, Request)  # type: ignore[arg-type]  # a union is a type to msgspec
    return request


def members_of(request: Request) -> tuple[str, ...]:
    """Return the members that a request refers to."""
    match request:
        case ChangeRequest(call=call):
            return (call.member, *(call.towards if isinstance(call, Shape) else ()))
        case SocketRequest(member=member) | NamespaceRequest(member=member):
            return (member,)
        case CountsRequest():
            return ()


def decode_reply(data: bytes) -> Reply:
    """Decode a JSON reply from an isolated network's control socket. Raises msgspec.MsgspecError or ValueError."""
    reply: Reply = decode(data, Reply)  # type: ignore[arg-type]  # as above
    return reply


# The IPv4 addresses of an isolated network: a private subnet derived from the environment's marker.
#
# Isolated networks are not connected to each other or to the machine. Their subnets differ so that a packet trace shows which
# network it came from.

PREFIX_LENGTH: Final = 24
MAX_MEMBERS: Final = 250


def assign_addresses(marker: str, names: Sequence[str]) -> dict[str, str]:
    """Assign each name an IPv4 address, in order, in a private subnet derived from the environment's id ``marker``.

    Raises ValueError if the subnet is too small.
    """
    if len(names) > MAX_MEMBERS:
        raise ValueError(f"an isolated network supports at most {MAX_MEMBERS} members, but there are {len(names)}")
    first, second = hashlib.blake2s(marker.encode(), digest_size=2).digest()
    return {name: f"10.{first}.{second}.{number}" for number, name in enumerate(names, start=1)}


def pack_address(address: str) -> bytes:
    """Convert a dotted IPv4 address to its four bytes."""
    return bytes(int(part) for part in address.split("."))


def hosts_file(addresses: dict[str, str]) -> str:
    """Return the content of the members' ``/etc/hosts``, which lists every member by name."""
    lines = ("127.0.0.1 localhost", *(f"{address} {name}" for name, address in addresses.items()))
    return "\n".join(lines) + "\n"
