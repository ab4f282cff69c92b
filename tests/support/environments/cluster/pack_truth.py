"""Measures the packs' indicators with direct requests to each pod, and evaluates objectives without the product's code."""

import asyncio
import contextlib
import itertools
import json
import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from tests.support.environments.cluster.cluster_access import Namespace

INTERVAL_S = 0.25
MARGIN_S = 0.75
"""Two clients that sample at different times can disagree by this much about the length of an outage."""
_NUMBERS = itertools.count(time.time_ns())


async def _exchange(address: str, port: int, request: str, within: float = 0.5) -> str:
    """Return the whole response, or "" if there is none in time."""
    with contextlib.suppress(OSError):
        async with asyncio.timeout(within):
            reader, writer = await asyncio.open_connection(address, port)
            with contextlib.closing(writer):
                writer.write(request.encode())
                return (await reader.read()).decode()
    return ""


async def _http(address: str, port: int, path: str, body: str = "", within: float = 0.5) -> str:
    head = f"{'POST' if body else 'GET'} {path} HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n"
    return await _exchange(address, port, head + body, within)


def _field(name: str, text: str) -> str:
    return found[1] if (found := re.search(rf'"{name}": ?"?([\w-]+)', text)) else ""


async def _ask_etcd(pod: str, address: str) -> dict:
    status, put, got = await asyncio.gather(
        _http(address, 2379, "/v3/maintenance/status", "{}"),
        _http(address, 2379, "/v3/kv/put", '{"key": "dHJ1dGg=", "value": "MQ=="}'),
        _http(address, 2379, "/v3/kv/range", '{"key": "dHJ1dGg="}', within=1),
    )
    return {
        "leads": bool(_field("leader", status)) and _field("leader", status) == _field("member_id", status),
        "term": int(_field("raftTerm", status) or 0),
        "wrote": int(_field("revision", put) or 0),
        "read": int(_field("mod_revision", got) or 0),
    }


async def _ask_redis(pod: str, address: str) -> dict:
    number = next(_NUMBERS)
    reply = await _exchange(address, 6379, f"SADD truth {number}\r\nINFO replication\r\nQUIT\r\n")
    wrote = reply.startswith(":1")
    return {"leads": wrote, "wrote": number if wrote else 0, "follows": "master_link_status:up" in reply}


async def _ask_node(pod: str, address: str) -> dict:
    leaders, metrics = await asyncio.gather(
        _http(address, 8080, "/control/leaders?scope=global-control"), _http(address, 9464, "/omnirelay/metrics")
    )
    peers = re.findall(r'(?m)^mesh_gossip_members_peers\{.*"(alive|left)".*\} (\d+)', metrics)
    term = int(_field("fenceToken", leaders) or 0)
    return {"leads": _field("leaderId", leaders) == pod, "term": term} | {status: int(count) for status, count in peers}


_CLIENTS = {"etcd": _ask_etcd, "redis": _ask_redis, "node": _ask_node}


@dataclass(frozen=True)
class Sample:
    """The replies of all pods to requests that were in flight between two monotonic times."""

    sent: float
    done: float
    replies: list[dict]

    def values(self, key: str) -> list[int]:
        return [reply[key] for reply in self.replies if reply.get(key)]

    def indicators(self, before: Sample) -> dict[str, bool]:
        leaders, alive = len(self.values("leads")), self.values("alive")
        terms = self.values("term"), before.values("term")
        growth = max(terms[0]) - max(terms[1]) if all(terms) else 0
        return {
            "one-leader": leaders == 1,
            "one-writer": leaders == 1,
            "one-at-most": leaders <= 1,
            "no-leader": leaders == 0,
            "writes": bool(self.values("wrote")),
            "all-healthy": len(self.values("read")) == 3,
            "replicated": len(self.values("follows")) == 2,
            "same-leader": growth <= 0,
            "one-leader-for-most": growth <= 0,
            "no-election": growth <= 0,
            "all-alive": min(alive, default=0) == 5,
            "loss-is-known": min(alive, default=5) <= 4,
            "marked-as-left": bool(self.values("left")),
            "leader-is-heard": not any(one["leads"] and one.get("alive") in {1, 2} for one in self.replies),
        }


@contextlib.contextmanager
def sampling(namespace: Namespace) -> Iterator[list[Sample]]:
    """Yield a list that holds the samples after the block."""
    samples, stop = [], threading.Event()

    def clients() -> list[tuple]:
        pods = [(one["metadata"]["name"], one["status"].get("podIP")) for one in namespace.get("pods")["items"]]
        return [(ask, name, address) for name, address in pods if address and (ask := _CLIENTS.get(name.rpartition("-")[0]))]

    async def sample(pods: list[tuple]) -> Sample:
        sent, replies = time.monotonic(), await asyncio.gather(*(ask(name, address) for ask, name, address in pods))
        return Sample(sent, time.monotonic(), replies)

    async def loop() -> None:
        pods, tasks, listing = clients(), [], pool.submit(clients)
        with namespace.cluster.network():
            while not stop.is_set():
                if listing.done() and len(tasks) % 4 == 0:  # a replaced pod has a new address
                    pods, listing = listing.result(), pool.submit(clients)
                tasks.append(asyncio.create_task(sample(pods)))
                await asyncio.sleep(INTERVAL_S)
            samples.extend(await asyncio.gather(*tasks))

    with ThreadPoolExecutor(2) as pool:
        running = pool.submit(asyncio.run, loop())
        try:
            yield samples
        finally:
            stop.set()
            running.result()


def count_lost_redis_writes(namespace: Namespace, samples: list[Sample]) -> int:
    """Return the number of acknowledged writes that no server has any more."""
    addresses, request = [namespace.addresses(f"redis-{index}")[0] for index in range(3)], "SMEMBERS truth\r\nQUIT\r\n"
    with namespace.cluster.network():
        kept = {word for address in addresses for word in asyncio.run(_exchange(address, 6379, request, 10)).split()}
    return sum(str(number) not in kept for sample in samples for number in sample.values("wrote"))


def count_stale_etcd_replies(samples: list[Sample]) -> int:
    """Return the number of revisions that are older than that of a write which was acknowledged earlier."""
    count = 0
    for sample in samples:
        known = max((revision for one in samples if one.done < sample.sent for revision in one.values("wrote")), default=0)
        count += sum(one < known for one in sample.values("read")) + sum(one <= known for one in sample.values("wrote"))
    return count


def _seconds(text: str) -> float:
    return float(text[:-2]) / 1000 if text.endswith("ms") else float(text[:-1])


class Truth:
    """The samples of one run. Only the times of the faults and phases come from the run's journal."""

    def __init__(self, samples: list[Sample], journal: str) -> None:
        self.states = [(now.sent, now.indicators(before)) for before, now in itertools.pairwise(samples)]
        entries = [json.loads(line) for line in journal.splitlines()]
        self.events = [(entry["t"] / 1e9, entry["event"]) for entry in entries]

    def _times(self, kind: str, node: str = "") -> list[float]:
        return [at for at, event in self.events if event["kind"] == kind and node in event.get("node", "")]

    def _outages(self, indicator: str, start: float, end: float) -> list[tuple[float, float]]:
        inside = [(at, state[indicator]) for at, state in self.states if start <= at <= end]
        stretches = [list(group) for good, group in itertools.groupby(inside, key=lambda one: one[1]) if not good]
        return [(stretch[0][0], stretch[-1][0] + INTERVAL_S) for stretch in stretches]

    def _windows(self, kind: str, objective: dict, limit: float) -> list[tuple[float, float]]:
        node, phases = objective.get("after", ""), self._times("phase.entered")
        injected, reverted, end = self._times("fault.intended", node), self._times("revert.intended", node), phases[-1]
        if kind == "converge":
            return [(start, max(stop, start + limit + 1)) for start, stop in zip(injected, reverted, strict=True)]
        if kind == "recover" or objective.get("during") == "settle":
            at, event = [one for one in self.events if one[1]["kind"] in {"revert.done", "fault.injected"}][-1]
            return [((event.get("starting") or 0) / 1e9 or at, end)]
        if kind == "always" or not injected:
            return [(next(at for at, event in self.events if event.get("phase") in {"inject", "hold"}), end)]
        return [(injected[0], max(*reverted, *self._times("fault.injected"), injected[0]))]

    def evaluate(self, kind: str, objective: dict) -> tuple[str, str]:
        """Return pass, fail or close (too close to the limit to tell), and the measurement as text."""
        indicator, limit = objective[kind], _seconds(objective.get("within") or objective.get("tolerate", "500ms"))
        lengths = [
            until - (start if "within" in objective else since)
            for start, end in self._windows(kind, objective, limit)
            for since, until in self._outages(indicator, start, end)
        ]
        worst = max(lengths, default=0)
        if share := objective.get("allowed"):
            worst = sum(length for length in lengths if length > limit)
            limit = sum(end - start for start, end in self._windows(kind, objective, limit)) * float(share[:-1]) / 100
        close = worst and limit and abs(worst - limit) <= MARGIN_S
        if kind == "recover" and worst > limit:  # measured from the earliest time at which the process can have started
            starts = [(event["running"] - event["starting"]) / 1e9 for _, event in self.events if event.get("starting")]
            close = worst - sum(starts[-1:]) <= limit + MARGIN_S
        return "close" if close else "pass" if worst <= limit else "fail", f"{worst:.1f} of {limit:g} s"
