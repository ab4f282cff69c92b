"""A three-member system in virtual time whose true state is known at every instant, with scripted tool failures.

The engine, probes, checks, scraper and Prometheus reader that observe it are the product's own.
"""

import asyncio
import math
import signal
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from random import Random

import httpx2

from meshkit_chaos.environments.kinds.simulated.http import SimulatedHttpClient, cached_response
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop
from meshkit_chaos.environments.members.checks import run_check
from meshkit_chaos.environments.network.timeouts import pause_stopwatch, register_relay
from meshkit_chaos.environments.templates import render_check
from meshkit_chaos.faults import Kill, LeverCall, MemberState, Pause, Resume, Start, Stop
from meshkit_chaos.slo import Check, CheckResult, Duration
from meshkit_chaos.verdict.journal import events as ev
from tests.support.ground_truth.truth_cases import MEMBERS, NEEDS, Case, Trouble, TroubleKind
from tests.support.ground_truth.truth_oracle import Injection, Span, fewer_than, merged, overlap

LEVER_TIME = 0.002


@dataclass
class _Member:
    """``away`` lists when a fault kept it from working, and ``failing`` when a scripted outage did."""

    starts: int = 0
    up: bool = False
    frozen: bool = False
    page_made: float = -math.inf
    away: list[Span] = field(default_factory=list)
    failing: list[Span] = field(default_factory=list)
    hanging: list[Span] = field(default_factory=list)
    frozen_during: list[Span] = field(default_factory=list)
    start_times: list[float] = field(default_factory=list)
    changed: asyncio.Event = field(default_factory=asyncio.Event)


def end_of(spans: list[Span], instant: float) -> float | None:
    """Return the end of the span that contains ``instant``, or None."""
    return max((end for start, end in spans if start <= instant < end), default=None)


def _close(spans: list[Span], instant: float) -> None:
    spans[-1] = (spans[-1][0], instant)


class TrueSystem:
    """An ``Environment`` with known true state. It follows the journal only to match action calls to injections."""

    marker = "01JZZZZZZZZZZZZZZZZZZZZZZZ"
    data_folder = ""

    def __init__(self, case: Case, loop: VirtualTimeLoop) -> None:
        self.case, self._loop, self.now = case, loop, loop.time
        self._clock = VirtualClock(loop)
        self.members_by_name = {name: _Member() for name in MEMBERS}
        self._client = SimulatedHttpClient(self._answer)
        self._times: dict[str, dict[str, float]] = {}
        self._acting: dict[str, tuple[str, str]] = {}
        self._troubles: list[tuple[Trouble, Span]] = []
        self._rng = Random(f"system/{case.seed}")
        self._finished = False

    def read(self, entry: ev.Entry) -> None:
        match entry.event:
            case ev.FaultIntended(node=node, members=(member,)):
                if not self._times:
                    self._begin_troubles()
                self._times[node], self._acting[member] = {}, (node, "injection")
            case ev.RevertIntended(node=node, members=(member,)):
                self._times[node]["undo began"], self._acting[member] = self.now(), (node, "undo")
            case ev.RevertDone(node=node):
                self._times[node]["undone"] = self.now()
            case ev.RunFinished():
                self._finished = True

    @property
    def injections(self) -> list[Injection]:
        return [
            Injection(
                step=node.partition(".")[0],
                at=at["injection"],
                undo=at["undo began"],
                undone=at["undone"],
                recovery_from=at["undo"],
                restart=at["undo"] < at["undo began"],
                complete=math.inf if at["undo"] < at["undo began"] else at["complete"],
            )
            for node, at in self._times.items()
            if {"injection", "undo", "undone"} <= at.keys()
        ]

    @property
    def outages(self) -> tuple[Span, ...]:
        """When the indicator was truly bad. Errors are counted by members that run."""
        members = self.members_by_name.values()
        if self.case.counter:
            return merged(span for member in members for span in member.failing)
        return fewer_than(NEEDS[self.case.need], ([*member.away, *member.failing] for member in members))

    def page(self, name: str, instant: float) -> dict[str, float]:
        """The metrics of a member that is neither down nor frozen."""
        member = self.members_by_name[name]
        if not self.case.counter:
            return {"member_ok": float(end_of(member.failing, instant) is None)}
        started = max((start for start in member.start_times if start <= instant), default=0)

        def running(spans: Iterable[Span], *, unless: Iterable[Span]) -> float:
            paused = merged((max(start, started), min(end, instant)) for start, end in unless)
            return overlap(merged(spans), [(started, instant)]) - overlap(merged(spans), paused)

        errors = round(1e6 * running(member.failing, unless=member.frozen_during))
        working = running([(0, instant)], unless=[*member.away, *member.failing])
        counts = {
            "errors": errors,
            "noise": errors + round(10 / self.case.interval * running([(0, instant)], unless=member.away)),
            "progress": round(1e6 * working),
            "throughput": round(10 / self.case.interval * working),
        }
        return {"member_events_total": counts[self.case.counter]}

    def troubles(self, kind: TroubleKind, name: str, instant: float) -> Iterator[tuple[Trouble, float]]:
        """Yield the tool failures of one kind that affect a member at an instant, each with its end."""
        for trouble, (start, end) in self._troubles:
            if trouble.kind == kind and start <= instant < end and name in trouble.members:
                yield trouble, end

    def _begin_troubles(self) -> None:
        for trouble in self.case.troubles:
            start = self.now() + trouble.delay
            self._troubles.append((trouble, (start, start + trouble.length)))
            if trouble.kind == "stall":
                self._loop.call_at(start, self._loop.jump, trouble.length)
            if trouble.kind == "cancel":
                self._loop.call_at(start, self._cancel)
            if trouble.kind == "late-probes":  # a short stall in every interval, or in every other one
                spacing = self.case.interval * math.ceil(1.1 * trouble.size / self.case.interval)
                for number in range(math.ceil(trouble.length / spacing)):
                    self._loop.call_at(start + number * spacing, self._loop.jump, trouble.size)

    def _cancel(self) -> None:
        if not self._finished:  # afterwards, the signal would end the test
            signal.raise_signal(signal.SIGTERM)

    async def _answer(self, name: str, path: str) -> httpx2.Response:
        """Simulate a request to a member and its response, including any tool failures on the way."""
        member = self.members_by_name[name]
        if self._troubles:
            await self._reach(name)
        while member.frozen or end_of(member.hanging, self.now()) is not None:
            if member.frozen:
                await member.changed.wait()
            else:
                await asyncio.sleep(min(3600, (end_of(member.hanging, self.now()) or 0) - self.now() + 1e-6))
        before = self._rng.random() * self.case.latency
        await asyncio.sleep(before)
        instant = self.now()
        if end_of(member.away, instant) is not None and not member.frozen:
            raise httpx2.ConnectError("connection refused")
        if path == "/metrics":
            answer = cached_response(200, "text/plain; version=0.0.4", self._served_page(name, instant).encode())
        else:
            answer = cached_response(200 if end_of(member.failing, instant) is None else 503, "", b"")
        await asyncio.sleep(self.case.latency - before)
        return answer

    def _served_page(self, name: str, instant: float) -> str:
        """The text of a member's metrics page, from its cache if that has not expired. A new process has an empty cache."""
        cache, member = self.case.cache, self.members_by_name[name]
        back = max((end for _, end in member.away if end <= instant), default=0)
        if cache.background and cache.lasts:
            member.page_made = max(back, instant - (instant + MEMBERS.index(name) * 0.37) % cache.lasts)
        elif instant - member.page_made >= cache.lasts or member.page_made < max(member.start_times, default=0):
            member.page_made = instant
        series = self.page(name, member.page_made) | ({"uptime_seconds": member.page_made} if cache.busy else {})
        made_ms = (self._clock.wall_ns() - round((self.now() - member.page_made) * 1e9)) // 10**6
        return "".join(f"{metric} {value}{f' {made_ms}' * cache.stamped}\n" for metric, value in series.items())

    async def _reach(self, name: str) -> None:
        """Report to the stopwatch as the transports of the real kinds do."""

        async def pass_relay() -> None:
            for _, end in self.troubles("hung-relay", name, self.now()):
                await asyncio.sleep(end - self.now())

        if self.misses_scrape(name, self.now()):
            raise httpx2.ConnectError("connection reset")
        for trouble, end in self.troubles("slow-lookup", name, self.now()):
            with pause_stopwatch("the address lookup"):
                await asyncio.sleep(trouble.size if trouble.size < 1.2 * self.case.timeout else end - self.now())
        if any(trouble.kind == "hung-relay" for trouble in self.case.troubles):
            register_relay(f"the port-forward to {name}", pass_relay)
            await pass_relay()

    def misses_scrape(self, name: str, instant: float) -> bool:
        return any(self.troubles("missed-scrapes", name, instant))

    async def pull(self, call: LeverCall) -> None:
        member = self.members_by_name[call.member]
        node, act = self._acting[call.member]
        await asyncio.sleep(LEVER_TIME / 2)
        match call:
            case Kill() | Stop() | Pause():
                self._acted(node, "injection")
                self._times[node]["complete"] = self.now() + self.case.stop_time * isinstance(call, Stop) + LEVER_TIME / 2
                member.away.append((self.now(), math.inf))
                member.frozen = isinstance(call, Pause)
                if member.frozen:
                    member.frozen_during.append((self.now(), math.inf))
                await asyncio.sleep(self.case.stop_time if isinstance(call, Stop) else 0)
                member.up = member.frozen
            case Resume() if member.frozen:
                self._acted(node, act)
                _close(member.away, self.now())
                _close(member.frozen_during, self.now())
                member.frozen = False
                member.changed.set()
                member.changed = asyncio.Event()
            case Start() if not member.up:
                self._acted(node, "undo")
                _close(member.away, self.now() + self.case.boot_time)
                member.up, member.starts = True, member.starts + 1
                member.start_times.append(self.now())
                await asyncio.sleep(self.case.boot_time)
        await asyncio.sleep(LEVER_TIME / 2)

    def _acted(self, node: str, anchor: str) -> None:
        """Note the true time of an injection or undo, and start the outages that it causes."""
        self._times[node][anchor] = self.now()
        for outage in self.case.outages:
            if (outage.anchor, outage.number) == (anchor, list(self._times).index(node)):
                span = (self.now() + outage.delay, self.now() + outage.delay + outage.length)
                for name in outage.members:
                    self.members_by_name[name].failing.append(span)
                    self.members_by_name[name].hanging += [span] * outage.hangs

    async def deploy(self) -> tuple[ev.MemberUp, ...]:
        for member in self.members_by_name.values():
            member.up = True
        return await self.members()

    async def members(self) -> tuple[ev.MemberUp, ...]:
        return tuple(ev.MemberUp(name=name, pid=0, binary="b", binary_digest="d", configuration_digest="c") for name in MEMBERS)

    async def observe(self) -> dict[str, MemberState]:
        return {
            name: MemberState(up=member.up, paused=member.frozen, identity=f"{name}@{member.starts}" if member.up else "")
            for name, member in self.members_by_name.items()
        }

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # the protocol requires this parameter
        values = {"member.host": member, "member.port.http": "80"}
        return await run_check(render_check(check, values), client=self._client, timeout=timeout)

    def scrape_targets(self) -> dict[str, str]:
        return {name: f"http://{name}:80/metrics" for name in MEMBERS} if self.case.source == "scrape" else {}

    def client(self) -> httpx2.AsyncClient:
        return self._client

    async def teardown(self) -> tuple[str, ...]:
        return ()

    async def close(self) -> None:
        await self._client.aclose()
