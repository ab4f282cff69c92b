"""Workloads: clients that send operations during a run, whose history is checked against a consistency model."""

from __future__ import annotations

from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.slo.probe import HttpCheck, TcpCheck
from meshkit_chaos.slo.quantities import Duration

ModelName = Literal["set", "register", "queue", "lock"]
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


class Workload(Struct, frozen=True, kw_only=True):
    """Concurrent clients that send ``operations``, either as ``requests`` or through the user's program ``command``.

    A client starts one operation in ``every``, on average. ``asked_from`` is the environment's client whose network they use.
    """

    name: str
    model: ModelName
    operations: tuple[str, ...]
    requests: dict[str, RequestTemplate] = {}
    command: tuple[str, ...] = ()
    clients: int = 3
    keys: int = 1
    every: Duration = Duration(20 * 10**6)
    timeout: Duration = Duration(10**9)
    members: MemberChoice = "sticky"
    asked_from: str = ""

    @property
    def writes(self) -> bool:
        """Whether the workload changes the system's data. Only one that merely asks who holds a lock does not."""
        return self.operations != ("claim",)


class Request(Struct, frozen=True, gc=False):
    """One operation for a client to send. ``value`` is its argument: a number, a pair for ``cas``, or None."""

    f: str
    key: str
    value: int | tuple[int, int] | None
    client: str


class Reply(Struct, frozen=True, gc=False):
    """The outcome of an operation, with the value that it returned. ``declined``: the system answered no, and works."""

    outcome: Literal["ok", "fail", "unknown"]
    value: object = None
    error: str = ""
    declined: bool = False
