"""Health checks of a member over HTTP, over TCP or by a command, and the probes that repeat them."""

import re
from typing import Final, Literal

from msgspec import UNSET, Struct, UnsetType

from meshkit_chaos.slo.quantities import Duration

PROBE_VALUE: Final = "probe_value"
PROBE_SERIES: Final = ("probe_success", "probe_duration_seconds", PROBE_VALUE)
"""The metrics that probes record for each member."""
CONNECT_ONLY_HINT: Final = (
    "add `send` and `expect` to the `tcp` check so that the member has to respond, or use an `http` check"
)
_MEMBER_ADDRESS: Final = re.compile(r"(\w+://)?\$\{member\.(host|name)\}")
_MEMBER_PLACEHOLDER: Final = re.compile(r"\$\{member\.(host|pod)\}")
_BYTE_ESCAPE: Final = re.compile(rb"\\x([0-9a-fA-F]{2})")


class HttpCheck(Struct, frozen=True, kw_only=True, tag_field="check", tag="http"):
    """An HTTP check, which succeeds if the response has a status in ``status`` and the expected JSON value.

    ``path`` is an optional dotted path such as ``header.member_id``, with list items by number. The value there must equal
    ``equals``, or the value at ``equals_path``. With neither, it only has to exist. ``url``, ``body``, ``headers`` and
    ``equals`` may contain ``${…}`` templates.
    """

    url: str
    method: str = "GET"
    body: str | None = None
    headers: dict[str, str] = {}
    status: tuple[int, ...] = (200,)
    path: str | None = None
    equals: str | float | bool | None = None
    equals_path: str | None = None
    writes: bool | UnsetType = UNSET


class TcpCheck(Struct, frozen=True, kw_only=True, tag_field="check", tag="tcp"):
    r"""A TCP check, which succeeds if ``address`` (``host:port``) accepts a connection.

    If ``expect`` is set, the reply must also contain it. ``send`` is sent first, and the reply is read until it contains
    ``expect`` or ``until``, or the peer closes the connection. All four strings may contain ``${…}`` templates. With
    ``binary``, an escape such as ``\x00`` in ``send``, ``expect`` and ``until`` is one byte.
    """

    address: str
    send: str | None = None
    expect: str | None = None
    until: str | None = None
    binary: bool = False
    writes: bool | UnsetType = UNSET

    def spoken(self, text: str) -> bytes:
        """Encode one of the check's strings as the bytes on the wire, resolving byte escapes if ``binary`` is set."""
        return _BYTE_ESCAPE.sub(lambda found: bytes.fromhex(found[1].decode()), text.encode()) if self.binary else text.encode()


class CommandCheck(Struct, frozen=True, kw_only=True, tag_field="check", tag="command"):
    """A check that runs a command without a shell, and succeeds if it exits with code 0."""

    argv: tuple[str, ...]
    writes: bool | UnsetType = UNSET


class ReadyCheck(Struct, frozen=True, kw_only=True, omit_defaults=True, tag_field="check", tag="ready"):
    """A check that reads Docker's health status of a member, or the Ready condition of its pod. Only probes use it.

    ``unverified`` is true if the health check behind that status may only test a port.
    """

    unverified: bool = False


class CertificateCheck(Struct, frozen=True, kw_only=True, tag_field="check", tag="certificate"):
    """A check that a new TLS handshake returns the certificate that is in the member's file now. Only probes use it."""


ActiveCheck = HttpCheck | TcpCheck | CommandCheck
"""The checks that contact a member. Their ``writes`` is true if they change its data, and is otherwise not recorded."""
BuiltInCheck = ReadyCheck | CertificateCheck
"""The checks without settings, which the environment carries out in its own way."""
Check = ActiveCheck | BuiltInCheck


class WorkloadCheck(Struct, frozen=True, kw_only=True, tag_field="check", tag="workload"):
    """A measurement of a workload's recent operations, which a probe records instead of contacting a member."""

    workload: str
    measure: Literal["success", "latency"] = "success"


def may_be_load_balanced(check: Check | WorkloadCheck) -> bool:
    """Return whether a check connects to an address other than its member's, such as that of a Service or proxy."""
    address = check.url if isinstance(check, HttpCheck) else check.address if isinstance(check, TcpCheck) else None
    return address is not None and not _MEMBER_ADDRESS.match(address)


class Probe(Struct, frozen=True, kw_only=True):
    """A check that runs against each member on an open-loop schedule, and is recorded as metrics.

    ``probe_success{probe="NAME",member="M"}`` is 1 or 0. ``probe_duration_seconds`` is the time until the response or the
    timeout, including any stall. ``probe_value`` is the number at the check's ``path``, if there is one. ``asked_from`` is the
    client whose network the probe is sent from; empty means the member's own network.
    """

    name: str
    check: Check | WorkloadCheck
    every: Duration = Duration(200 * 10**6)
    timeout: Duration
    asked_from: str = ""
    fixed_rate: bool | UnsetType = UNSET

    @property
    def addresses_members(self) -> bool:
        """Whether the check names each member's own host or pod, as opposed to a shared address."""
        match self.check:
            case HttpCheck(url=address) | TcpCheck(address=address):
                return bool(_MEMBER_PLACEHOLDER.search(address))
            case CommandCheck(argv=arguments):
                return any(map(_MEMBER_PLACEHOLDER.search, arguments))
            case _:
                return False


class CheckResult(Struct, frozen=True):
    """The result of a check: whether it succeeded, a short description, and the number at its ``path``."""

    ok: bool
    detail: str = ""
    value: float | None = None
