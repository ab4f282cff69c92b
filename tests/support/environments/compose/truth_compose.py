"""Run the ground-truth cases on containers, with a Docker Engine that is slow for seeded periods.

Only the tool goes through the slow proxy. The truth comes from the members' heartbeats and from the Engine's own events.
"""

import contextlib
import json
import math
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import Any

from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.slow_engine_proxy import Direction, slow_proxy
from tests.support.ground_truth.truth_cases import MEMBERS, Case, Trouble, case_of
from tests.support.ground_truth.truth_laws import Result, Tally
from tests.support.ground_truth.truth_oracle import Injection
from tests.support.ground_truth.truth_real import MEMBER_PROGRAM, Director, new_lines, run_case

_PORT = 8080
_ANCHORS = ("fault.intended", "fault.injected", "revert.intended", "revert.done")
_INJECTING, _COMPLETING, _RESTORING = ("kill", "pause"), ("die", "pause"), ("start", "unpause")


@dataclass(frozen=True, kw_only=True)
class SlowEngine(Trouble):
    """Data in ``directions`` is ``size`` seconds late. ``delay`` counts from each journal event of the kind ``anchor``."""

    anchor: str
    directions: tuple[Direction, ...]
    kind: str = "slow-engine"
    members: tuple[str, ...] = MEMBERS


def compose_case_of(seed: int) -> Case:
    """Return the case that local processes run for a seed, with a slow Engine in place of the stalled runner.

    Most delays are short, because the tool distrusts the rest of a run once the Engine has been silent for two seconds. In most
    cases the members close their connections, so that every sample needs an address lookup.
    """
    rng = Random(f"slow engine/{seed}")
    troubles = tuple(
        SlowEngine(
            anchor=anchor,
            delay=rng.choice([0, 0, rng.uniform(0, 1.5)]),
            length=rng.uniform(0.5, 4),
            size=rng.uniform(*rng.choices([(0.2, 0.5), (0.5, 1.8), (1.8, 5)], [5, 4, 1])[0]),
            directions=rng.choice([("request",), ("response",), ("request", "response")]),
        )
        for anchor in rng.sample(_ANCHORS, rng.choice([0, 1, 1, 1, 1, 2, 2]))
    )
    return replace(case_of(seed, real=True), troubles=troubles, keep_alive=rng.random() < 0.3)


class ComposeDirector(Director):
    """Directs one case on containers. Outages start when the Engine acts, which can be long after the tool's request.

    ``delayed`` counts the chunks of data that the proxy has delayed.
    """

    def __init__(self, case: Case, folder: Path, engine: PrivateEngine) -> None:
        super().__init__(case, folder)
        self.delayed = 0
        self._engine, self._lock = engine, threading.RLock()
        self._slow: list[tuple[float, SlowEngine]] = []
        self._events_read = 0
        self._faulted: dict[str, str] = {}  # by member, the journal node of its latest fault
        self._acted: dict[str, dict[tuple[str, ...], float]] = defaultdict(dict)  # by node, the times of the Engine's actions
        self._reverting: set[str] = set()
        self._epoch = time.time() - time.monotonic()  # noqa: TID251  # the Engine stamps its events with the real wall time

    def describe(self) -> dict[str, Any]:
        return {
            "kind": "compose",
            "compose": {"files": ["compose.yaml"], "shared": [str(self.shared)]},
            "members": MEMBERS,
            "ports": {"http": _PORT},
        }

    def _service(self, name: str) -> dict[str, Any]:
        """Return a Compose service that runs this machine's Python, because the tests have no registry."""
        python = Path(sys.executable).resolve()
        mounts = {*map(Path, ("/usr", "/lib", "/lib64", sys.base_prefix)), python.parents[1], MEMBER_PROGRAM, self.shared}
        return {
            "image": "local/busybox",
            "command": [*map(str, (python, "-I", "-S", MEMBER_PROGRAM, name, "", _PORT, self.shared))],
            "volumes": [f"{path}:{path}:ro" for path in sorted(mounts) if path.exists()],
        }

    @contextlib.contextmanager
    def prepared(self) -> Iterator[dict[str, str]]:
        sockets = self._engine.folder
        watch = ["docker", f"--host=unix://{sockets}/docker.sock", "events", "--filter=type=container", "--format={{json .}}"]
        with (
            super().prepared(),
            slow_proxy(sockets / "slow.sock", sockets / "docker.sock", self._delay),
            (self.folder / "events.jsonl").open("w") as events,
            subprocess.Popen(watch, stdout=events) as watcher,
        ):
            try:
                services = {name: self._service(name) for name in MEMBERS}
                (self.folder / "compose.yaml").write_text(json.dumps({"services": services}))
                yield {"DOCKER_HOST": f"unix://{sockets}/slow.sock"}
            finally:
                watcher.kill()

    def _delay(self, direction: Direction) -> float:
        with self._lock:
            super().step()  # the tool writes its intent first, so even the first request of an injection can be delayed
            now = time.monotonic()
            sizes = [one.size for start, one in self._slow if direction in one.directions and 0 <= now - start < one.length]
            self.delayed += bool(sizes)
        return max(sizes, default=0)

    def step(self) -> None:
        with self._lock:
            super().step()
            for event in new_lines(self.folder / "events.jsonl", self._events_read):
                self._events_read += 1
                if node := self._faulted.get(event["Actor"]["Attributes"].get("com.docker.compose.service")):
                    self._record_action(node, event["Action"], event["timeNano"] / 1e9 - self._epoch)

    def _record_action(self, node: str, action: str, at: float) -> None:
        for stage in (_INJECTING, _COMPLETING, _RESTORING):
            if action in stage and stage not in self._acted[node]:
                self._acted[node][stage] = at
                if stage == _INJECTING:
                    self.start_outages("injection", node)
                elif stage == _RESTORING and node in self._reverting:
                    self.start_outages("undo", node)

    def react(self, event: Mapping[str, Any], now: float) -> None:
        self._slow += [(now + one.delay, one) for one in self.case.troubles if one.anchor == event["kind"]]
        if event["kind"] == "fault.intended":
            self._faulted[event["members"][0]] = event["node"]
        elif event["kind"] == "revert.intended":
            self._reverting.add(event["node"])
            if _RESTORING in self._acted[event["node"]]:  # a restart leaves nothing for the Engine to undo
                self.start_outages("undo", event["node"])

    def injections(self) -> list[Injection]:
        """Return the injections with the times at which they took effect, in the order in which the tool requested them."""
        events = [line["event"] for line in self.lines]
        undone = {event["node"] for event in events if event["kind"] == "revert.done"}
        intents = [event for event in events if event["kind"] == "fault.intended" and event["node"] in undone]
        return [self._as_observed(one, intent) for one, intent in zip(super().injections(), intents, strict=True)]

    def _as_observed(self, requested: Injection, intent: Mapping[str, Any]) -> Injection:
        """An event follows the Engine's action, so the member's own log gives the time wherever it is earlier."""
        acted, instants = self._acted[intent["node"]], [float(instant) for _, instant in self.logs[intent["members"][0]]]
        last_beat = max(instant for instant in instants if instant < acted[_INJECTING])
        back = min((instant for instant in instants if instant > acted[_COMPLETING]), default=math.inf)
        return replace(
            requested,
            at=max(requested.at, last_beat),
            complete=math.inf if requested.restart else acted[_COMPLETING],
            recovery_from=min(back, acted[_RESTORING]),
        )


def check_case(case: Case, folder: Path, engine: PrivateEngine, tally: Tally) -> Result | None:
    """Run a case and add it to the tally. It is confirmed if the Engine was slow and the oracle agrees with a verdict."""
    folder.mkdir(exist_ok=True)
    director = ComposeDirector(case, folder, engine)
    if (result := run_case(director)) is not None:
        tally.add(result)
        pairs = {(result.finding(name)["verdict"], expected.passes) for name, expected in result.expectations.items()}
        tally.counts["confirmed"] += bool(director.delayed and pairs & {("pass", True), ("fail", False)})
    return result
