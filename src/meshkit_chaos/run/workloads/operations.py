"""The choice of the operations that a workload's clients send. Pure."""

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from random import Random
from typing import Final

from meshkit_chaos.slo.workload import Reply, Request, Workload

_READS: Final = frozenset({"read", "dequeue"})
_RETRY_CHANCE: Final = 0.1


@dataclass(slots=True)
class OperationChooser:
    """The source of one client's operations. All clients share ``numbers``, so no value is written twice."""

    workload: Workload
    client: str
    keys: tuple[str, ...]
    numbers: Iterator[int]
    rng: Random
    _seen: dict[str, int] = field(default_factory=dict)
    """The value that the client last saw in each register, which its next compare-and-set expects."""
    _release: Request | None = None
    _abandoned: dict[str, deque[Request]] = field(default_factory=dict)
    """For each lock, the releases that never succeeded. Without a lease, only one of those can free the lock."""

    def next_request(self) -> Request:
        """Return the next operation. A set is read and a queue is drained only at the end of the run."""
        if self._release is not None:
            return self._release
        key, operations = self.rng.choice(self.keys), self.workload.operations
        match self.workload.consistency_model:
            case "set":
                f = "add"
            case "register":
                f = self.rng.choice(["read", "read", "write", "cas" if "cas" in operations and key in self._seen else "write"])
            case "queue":
                f = self.rng.choice(["enqueue", "dequeue"]) if "dequeue" in operations else "enqueue"
            case "lock" if "claim" in operations:
                return Request("claim", key, None, self.client)
            case "lock":  # with one owner name for all holds, a delayed release would free the client's next hold
                return Request("acquire", key, None, f"{self.client}-{next(self.numbers)}")
        value = None if f in _READS else next(self.numbers)
        return Request(f, key, (self._seen[key], value) if f == "cas" and value is not None else value, self.client)

    def observe(self, request: Request, reply: Reply) -> None:
        """Take note of an operation's outcome. A lock that the client may hold is released next, until that succeeds.

        A release can never succeed after its lease has expired, so the client gives up at random. It tries again at random
        while it cannot acquire the lock.
        """
        value = request.value if request.f == "write" else reply.value
        if request.f == "acquire" and reply.outcome != "fail":
            self._release = Request("release", request.key, value if isinstance(value, int) else None, request.client)
            if reply.outcome == "ok":
                self._abandoned.pop(request.key, None)
        elif request.f == "acquire" and self._abandoned.get(request.key) and self.rng.random() < _RETRY_CHANCE:
            self._release = self._abandoned[request.key].popleft()
        elif request.f == "release" and (reply.outcome == "ok" or self.rng.random() < _RETRY_CHANCE):
            self._release = None
            if reply.outcome != "ok":
                self._abandoned.setdefault(request.key, deque()).append(request)
        elif reply.outcome == "ok" and isinstance(value, int):
            self._seen[request.key] = value


def final_operation(workload: Workload) -> str:
    """Return the operation that reads the final state, or an empty string for a lock, which has none."""
    return next((f for f in ("read", "drain", "dequeue") if f in workload.operations), "")
