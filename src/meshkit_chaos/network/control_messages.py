"""The messages on an isolated network's control socket: one JSON request and one JSON reply, with optional descriptors."""

from __future__ import annotations

from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.faults import PacketCounts, Shape, Unshape
from meshkit_chaos.json_codec import decode
from meshkit_chaos.scenario.environment import NetworkBackend

Transport = Literal["tcp", "udp"]
MAX_MESSAGE_BYTES: Final = 4 * 1024 * 1024
SOCKET: Final = "network.socket"


class LabSettings(Struct, frozen=True, kw_only=True):
    """The settings of an isolated network, passed as the argument of its process.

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
    """The first line that the network's process prints once it is up. ``user`` means that it has its own user namespace."""

    backend: Literal["userspace", "netem"]
    user: bool


class ChangeRequest(Struct, frozen=True, kw_only=True, tag_field="asked", tag="change"):
    """A request to add or remove a network fault layer."""

    call: Shape | Unshape


class CountsRequest(Struct, frozen=True, kw_only=True, tag_field="asked", tag="look"):
    """A request for the active layers and their packet counts."""


class SocketRequest(Struct, frozen=True, kw_only=True, tag_field="asked", tag="door"):
    """A request for a socket inside a member's namespace.

    The socket reaches that member without passing the switch, and other members as that member does.
    """

    member: str
    kind: Transport = "tcp"


class NamespaceRequest(Struct, frozen=True, kw_only=True, tag_field="asked", tag="enter"):
    """A request for the descriptor of a member's network namespace, preceded by the user namespace if there is one."""

    member: str


class DoneReply(Struct, frozen=True, kw_only=True, tag_field="said", tag="done"):
    """The reply to a request that succeeded."""


class CountsReply(Struct, frozen=True, kw_only=True, tag_field="said", tag="in-force"):
    """The packet counts of the active layers, by sending member and layer name."""

    layers: dict[str, dict[str, PacketCounts]]


class ErrorReply(Struct, frozen=True, kw_only=True, tag_field="said", tag="refused"):
    """The reply to a request that failed, or the first line of a network that could not be created."""

    reason: str
    hint: str = ""


Request = ChangeRequest | CountsRequest | SocketRequest | NamespaceRequest
Reply = DoneReply | CountsReply | ErrorReply | SwitchReady


def decode_request(data: bytes) -> Request:
    """Decode a control request. Raises msgspec.MsgspecError or ValueError."""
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
    """Decode a control reply. Raises msgspec.MsgspecError or ValueError."""
    reply: Reply = decode(data, Reply)  # type: ignore[arg-type]  # as above
    return reply
