"""Workloads: clients whose history is checked against a consistency model, and request loads, which only record outcomes."""

from typing import Final, Literal

from msgspec import UNSET, Struct, UnsetType

from meshkit_chaos.slo.probe import HttpCheck, TcpCheck
from meshkit_chaos.slo.quantities import Duration

ModelName = Literal["set", "register", "queue", "lock"]
WorkloadModel = Literal["set", "register", "queue", "lock", "requests"]
MemberChoice = Literal["sticky", "random", "each"]
UNREADABLE_VALUE: Final = "the value cannot be read from the response"
EXTRA_OUTPUT: Final = "the program wrote more than one line for an operation"
"""The error which shows that a line of a client program may have been taken for the outcome of the wrong operation."""


class ValueSource(Struct, frozen=True, kw_only=True):
    """Where a response has its value: at the JSON ``path``, or in the first group of each match of ``pattern``."""

    path: str = ""
    pattern: str = ""
    base64: bool = False


class RequestTemplate(Struct, frozen=True, kw_only=True):
    """The request for one kind of operation.

    The operation is ok if ``check`` succeeds, failed if the response matches the pattern ``fail``, and otherwise unknown.
    """

    check: HttpCheck | TcpCheck
    fail: str = ""
    value: ValueSource | None = None


class GrpcHealthCheck(Struct, frozen=True, kw_only=True, tag_field="check", tag="grpc"):
    """A call of gRPC's standard health check at ``address`` (``host:port``). An empty ``service`` means the whole server."""

    address: str
    service: str = ""
    tls: bool = False


class RequestLoad(Struct, frozen=True, kw_only=True):
    """One request that is sent ``rate`` times a second, whether or not earlier ones have finished."""

    check: HttpCheck | TcpCheck | GrpcHealthCheck
    rate: int = 100

    @property
    def writes(self) -> bool:
        """Whether the request may change data. Nothing is known about text that is sent over TCP."""
        if isinstance(self.check, HttpCheck):
            return self.check.method.upper() not in ("GET", "HEAD")
        return isinstance(self.check, TcpCheck)

    @property
    def destination(self) -> HttpCheck | TcpCheck:
        """A check with the request's address."""
        return TcpCheck(address=self.check.address) if isinstance(self.check, GrpcHealthCheck) else self.check


class Workload(Struct, frozen=True, kw_only=True):
    """Concurrent clients that send ``operations``, either as ``requests`` or through the user's program ``command``.

    A client starts one operation in ``every``, on average. ``asked_from`` is the environment's client whose network they use.
    The model ``requests`` has a ``load`` instead of clients and operations.
    """

    name: str
    model: WorkloadModel
    operations: tuple[str, ...]
    requests: dict[str, RequestTemplate] = {}
    command: tuple[str, ...] = ()
    clients: int = 3
    keys: int = 1
    every: Duration = Duration(20 * 10**6)
    timeout: Duration = Duration(10**9)
    members: MemberChoice = "sticky"
    asked_from: str = ""
    load: RequestLoad | UnsetType = UNSET

    @property
    def consistency_model(self) -> ModelName:
        """The model of a workload that is not a request load."""
        assert self.model != "requests"
        return self.model

    @property
    def writes(self) -> bool:
        """Whether the workload may change the system's data. Asking who holds a lock does not."""
        return self.load.writes if self.load else self.operations != ("claim",)


class Request(Struct, frozen=True, gc=False):
    """One operation for a client to send. ``value`` is its argument: a number, a pair for ``cas``, or None."""

    f: str
    key: str
    value: int | tuple[int, int] | None
    client: str


class Reply(Struct, frozen=True, gc=False):
    """The outcome of an operation, with the value that it returned. ``declined``: the system answered no, and works.

    ``repeated``: the request was sent again, because the server had closed a kept connection without a response.
    """

    outcome: Literal["ok", "fail", "unknown"]
    value: object = None
    error: str = ""
    declined: bool = False
    repeated: bool = False
