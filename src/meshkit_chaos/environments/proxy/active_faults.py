"""The faults that are active in a proxy, its counters, and the queue in which a fault holds data back."""

import asyncio
import math
import random
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import re2

from meshkit_chaos.faults import Impose
from meshkit_chaos.faults.conditions import REQUEST_ACTIONS, ProxyFault, RequestFilter

Headers = Sequence[tuple[bytes, bytes]]


class RequestMatcher:
    """A compiled filter, with the number of requests that it has ``matched``."""

    def __init__(self, selection: RequestFilter) -> None:
        self.matched = 0
        self._method = selection.method.encode()
        self._path = re2.compile(selection.path.encode()) if selection.path else None
        self._header = re2.compile(f"(?i){selection.header}".encode()) if selection.header else None

    def match(self, method: bytes, path: bytes, headers: Headers) -> bool:
        matches = (
            (not self._method or self._method == method)
            and (self._path is None or self._path.search(path) is not None)
            and (self._header is None or any(self._header.search(b"%s: %s" % header) for header in headers))
        )
        self.matched += matches
        return matches


class ActiveFault:
    """One injection in a proxy. A ramp replaces its ``rule``, and the revert sets ``delay_s`` to zero."""

    def __init__(self, rule: ProxyFault) -> None:
        self.seen = self.affected = self.held = 0
        self.expiry: asyncio.TimerHandle | None = None
        self._random = random.Random(rule.seed)  # noqa: S311  # a seed must repeat the choices
        self.set_rule(rule)

    def set_rule(self, rule: ProxyFault) -> None:
        self.rule = rule
        self.delay_s = math.inf if rule.action == "hang" else rule.delay.seconds
        self._matcher = RequestMatcher(rule.filter)

    def selects(self, method: bytes, path: bytes, headers: Headers) -> bool:
        """Decide whether this fault applies to a request. The choice is random, so that a retry can fail too."""
        self.seen += 1
        return self._matcher.match(method, path, headers) and self._random.random() < self.rule.share


class Treatment:
    """What the active faults do to one request. Delays add up, and precede an error or a cut."""

    __slots__ = ("cut", "delays", "error")

    def __init__(self, faults: Sequence[ActiveFault]) -> None:
        self.delays = [fault for fault in faults if fault.rule.action == "delay-response"]
        errors = [fault for fault in faults if fault.rule.action == "error"][:1]
        self.error = errors[0].rule if errors else None
        self.cut = next((fault for fault in faults if fault.rule.action == "cut" and not errors), None)
        for fault in errors:  # the others count when there is a response to act on
            fault.affected += 1


class ProxyState:
    """The active faults and the counters that all connections of a proxy share. ``on_change`` follows every change of them."""

    def __init__(self, on_change: Callable[[], None]) -> None:
        self.faults: dict[str, ActiveFault] = {}
        self.on_connections: list[ActiveFault] = []
        self.requests = self.not_http = 0
        self.counted: dict[RequestFilter, RequestMatcher] = {}
        self.last_used_at = -math.inf
        self.read_buffer = memoryview(bytearray(256 * 1024))
        """Without it, asyncio maps this much memory for each read, which triples the cost of a request."""
        self.waiting: set[DelayLine[Any]] = set()
        self.on_change = on_change
        self._on_requests: list[ActiveFault] = []
        self._untouched = Treatment(())

    def impose(self, call: Impose) -> None:
        """Inject or adjust a fault. It ends by itself at its deadline, even if no runner or watchdog is left."""
        assert isinstance(call.condition, ProxyFault)
        fault = self.faults.setdefault(call.layer, ActiveFault(call.condition))
        fault.set_rule(call.condition)
        if call.lasting.ns and fault.expiry is None:
            fault.expiry = asyncio.get_running_loop().call_later(call.lasting.seconds, self.lift, call.layer)
        self._apply()

    def lift(self, layer: str) -> None:
        """End a fault, and release what it has held back."""
        if (fault := self.faults.pop(layer, None)) is not None:
            fault.delay_s = 0
            if fault.expiry is not None:
                fault.expiry.cancel()
            self._apply()

    def _apply(self) -> None:
        self._on_requests = [fault for fault in self.faults.values() if fault.rule.action in REQUEST_ACTIONS]
        self.on_connections = [fault for fault in self.faults.values() if fault not in self._on_requests]
        for line in tuple(self.waiting):
            line.release()
        self.on_change()

    def treat(self, method: bytes, path: bytes, headers: Headers) -> Treatment:
        """Decide what happens to a request."""
        for matcher in self.counted.values():
            matcher.match(method, path, headers)
        if not self._on_requests:
            return self._untouched
        return Treatment([fault for fault in self._on_requests if fault.selects(method, path, headers)])


@dataclass(slots=True)
class _Held[Item]:
    """An item in a delay line. ``unproved`` has the faults that have not affected it yet."""

    item: Item
    since: float
    faults: tuple[ActiveFault, ...]
    unproved: Sequence[ActiveFault]

    def prove(self) -> None:
        for fault in self.unproved:
            fault.affected += 1
        self.unproved = ()


class DelayLine[Item]:
    """Delivers items in their order, each when the faults that delay it have run their time or have been reverted."""

    def __init__(self, state: ProxyState, deliver: Callable[[Item], None]) -> None:
        self.items: deque[_Held[Item]] = deque()
        self._state, self._deliver = state, deliver
        self._timer: asyncio.TimerHandle | None = None

    def put(self, item: Item, delayed_by: Iterable[ActiveFault] = (), *, since: float = 0, is_evidence: bool = True) -> None:
        """Deliver an item after its delays, which run from ``since`` or else from now."""
        if not (faults := tuple(delayed_by)) and not self.items:
            self._deliver(item)
            return
        unproved = []
        for fault in faults if is_evidence else ():
            if fault.delay_s == math.inf:  # a hang is meant to last until its revert
                fault.affected += 1
            else:
                fault.held += 1
                unproved.append(fault)
        self.items.append(_Held(item, since or asyncio.get_running_loop().time(), faults, unproved))
        if len(self.items) == 1:
            self.release()

    def release(self) -> None:
        """Deliver the items that are due, and wait for the next one."""
        self._stop_waiting()
        loop = asyncio.get_running_loop()
        while self.items:
            held = self.items[0]
            if (due := held.since + sum(fault.delay_s for fault in held.faults)) > loop.time():
                self._stop_waiting()
                self._state.waiting.add(self)
                self._timer = loop.call_at(due, self.release) if due < math.inf else None
                return
            self.items.popleft().prove()  # nobody reads the counters of a fault that was reverted
            self._deliver(held.item)

    def note_caller_gave_up(self) -> None:
        for held in self.items:
            held.prove()

    def discard(self) -> None:
        self.items.clear()
        self._stop_waiting()

    def _stop_waiting(self) -> None:
        self._state.waiting.discard(self)
        if self._timer is not None:
            self._timer.cancel()
