"""Counts the exits, restarts and out-of-memory kills of a project's containers during a run.

The events are read as they occur, because the Engine keeps only its last 256, and health checks quickly displace those.
"""

import asyncio
import contextlib
import json
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Literal

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine
from meshkit_chaos.environments.kinds.compose.engine.containers import (
    ONE_OFF_LABEL,
    PROJECT_LABEL,
    Container,
    ProjectContainers,
)
from meshkit_chaos.environments.kinds.compose.engine.logs import fetch_engine_time
from meshkit_chaos.verdict.journal.events import ProblemNoted

_RECONNECT_S: Final = 0.5
_OWN_REQUEST_NS: Final = 3 * 10**9
"""How long after a request of this run the Engine may report it."""
_WATCHED: Final = ("die", "kill", "oom", "pause", "start", "unpause")
_STOP_SIGNALS: Final = frozenset({"2", "3", "9", "15"})
Change = Literal["stopped", "paused", "resumed", "started"]


async def was_signalled_to_stop(engine: DockerEngine, container: Container) -> bool:
    """Return whether the Engine still has an event for a stop signal to a container since its last start."""
    if await engine.is_podman():  # it drops past events from its responses
        return bool(container.facts["State"].get("StoppedByUser"))
    filters = json.dumps({"container": [container.id], "event": ["kill"]})
    since, until = f"{max(0, container.started_at.timestamp()):.6f}", await fetch_engine_time(engine)
    response = await engine.request("GET", "/events", since=since, until=until, filters=filters)
    return any(json.loads(line)["Actor"]["Attributes"].get("signal") in _STOP_SIGNALS for line in response.content.splitlines())


@dataclass(slots=True)
class _Incidents:
    exit_codes: list[str] = field(default_factory=list)
    restarts: int = 0
    early_restarts: int = 0
    oom_kills: int = 0
    signalled: bool = False

    def describe(self) -> str:
        codes = ", ".join(dict.fromkeys(self.exit_codes))
        counts = (
            ("was restarted {} during the deployment", self.early_restarts),
            ("ran out of memory (OOM kill) {}", self.oom_kills),
            (f"exited {{}} with code {codes}", len(self.exit_codes)),
            ("was restarted {}", self.restarts),
        )
        return " and ".join(
            text.format("once" if count == 1 else format_count(count, "time")) for text, count in counts if count
        )


class IncidentWatcher:
    """Watches all containers of a project. An exit that follows a fault's signal is no incident."""

    def __init__(
        self, containers: ProjectContainers, *, on_one_off: Callable[[str], None], on_oom: Callable[[str], None]
    ) -> None:
        self._containers, self._on_one_off, self._on_oom = containers, on_one_off, on_oom
        self._incidents: defaultdict[str, _Incidents] = defaultdict(_Incidents)
        self._names: dict[str, str] = {}
        self._remarks: set[tuple[str, str]] = set()
        self._expected: set[str] = set()
        self._shutting_down: set[str] = set()
        self._since = ""
        self._clock = SystemClock()
        self._own_until: dict[str, float] = {}
        self._own_requests: Counter[tuple[str, str]] = Counter()
        self._reported: set[tuple[str, Change]] = set()
        self.outside_changes: asyncio.Queue[ProblemNoted] = asyncio.Queue()
        self.exits: asyncio.Queue[tuple[str, int]] = asyncio.Queue()
        """The name and the code of each exit that no fault caused."""
        self.stopped_outside: set[str] = set()
        """The containers that got a stop signal from outside the run, and have not started since."""

    def ran_out_of_memory(self, name: str) -> bool:
        return bool(self._incidents[name].oom_kills)

    def last_exit_code(self, name: str) -> int | None:
        """Return the code of a container's latest exit that no fault caused. A restart policy erases it from the container."""
        codes = self._incidents[name].exit_codes
        return int(codes[-1]) if codes and codes[-1].isdecimal() else None

    @contextlib.contextmanager
    def stopping(self, *names: str) -> Iterator[None]:
        """Attribute the stop signals that these containers get during the block to this run."""
        self._own_until |= dict.fromkeys(names, math.inf)
        try:
            yield
        finally:
            self._own_until |= dict.fromkeys(names, self._clock.monotonic_ns() + _OWN_REQUEST_NS)

    def expect_event(self, name: str, action: str) -> None:
        """Attribute a container's next ``pause`` or ``unpause`` event to this run."""
        self._own_requests[name, action] += 1

    def expect_exit(self, member: str) -> None:
        """Note that a fault causes a member's next exit."""
        self._expected.add(member)
        self._shutting_down.discard(member)

    def note(self, name: str, text: str) -> None:
        """Add a remark on a container, as the end of a sentence that starts with "it"."""
        self._remarks.add((name, text))

    async def note_deployment(self) -> None:
        """Count the restarts so far. Later events are counted even if they occur before ``watch`` is called."""
        self._since = await fetch_engine_time(self._containers.engine)
        for name, container in (await self._containers.all()).items():
            self._incidents[name].early_restarts = container.facts["RestartCount"]
            self._incidents[name].oom_kills = int(container.facts["State"]["OOMKilled"])

    async def watch(self) -> None:
        """Count events until cancelled, and reconnect after an outage of the Engine."""
        engine, label = self._containers.engine, f"{PROJECT_LABEL}={self._containers.project}"
        while True:
            with contextlib.suppress(EnvironmentProblem, ValueError):
                watched = (*_WATCHED, "stop") if await engine.is_podman() else _WATCHED  # Podman's `stop` logs no `kill`
                filters = json.dumps({"type": ["container"], "label": [label], "event": watched})
                self._since = self._since or await fetch_engine_time(engine)
                await self._learn_names()  # a container that is recreated may be gone when its event is read
                async with engine.stream("GET", "/events", since=self._since, filters=filters) as response:
                    async for line in response.aiter_lines():
                        await self._count(json.loads(line))
            await asyncio.sleep(_RECONNECT_S)

    async def _learn_names(self) -> None:
        listed = await self._containers.listed()
        self._names |= {one.id: name for name, one in listed.items()}
        for name in self._containers.find_unlisted_replicas(listed):
            self._note_outside_change(name, "started")

    def _is_stopped_by_run(self, name: str) -> bool:
        return name in self._expected or self._clock.monotonic_ns() < self._own_until.get(name, 0)

    def _note_pause_event(self, name: str, action: str) -> None:
        """Report a pause or resume that this run has not requested. Docker also resumes a container in order to stop it."""
        if self._own_requests[name, action]:
            self._own_requests[name, action] -= 1
        elif action == "pause" or not self._is_stopped_by_run(name):
            self._note_outside_change(name, "paused" if action == "pause" else "resumed")

    def _note_stop_signal(self, name: str, *, graceful: bool) -> None:
        """Report a signal from outside. A fault requests a graceful stop only once, so a second request is not its own."""
        if (graceful and name in self._shutting_down) or not self._is_stopped_by_run(name):
            self._note_outside_change(name, "stopped")
        elif graceful and name in self._expected:
            self._shutting_down.add(name)

    def _note_outside_change(self, name: str, change: Change) -> None:
        now = self._clock.monotonic_ns()
        if change == "stopped":
            self.stopped_outside.add(name)
        if (name, change) not in self._reported:
            self._reported.add((name, change))
            message = f"it was {change} through the Docker API, but not by a built-in fault"
            self.outside_changes.put_nowait(ProblemNoted(where=f"service {name}", message=message, outside_at=now))

    def _note_start(self, name: str) -> None:
        """Forget a container's earlier stops. Events are ordered, so none of their signals is still to be reported."""
        self.stopped_outside.discard(name)
        self._shutting_down.discard(name)
        self._reported.discard((name, "stopped"))
        if self._own_until.get(name) != math.inf:
            self._own_until.pop(name, None)

    async def _was_stopped_on_podman(self, container: str) -> bool:
        """Return whether Podman stopped a container on request. It logs no event for that if the container exits quickly."""
        found = await self._containers.find_by_id(container) if await self._containers.engine.is_podman() else None
        return found is not None and bool(found.facts["State"].get("StoppedByUser"))

    async def _count(self, event: Mapping[str, Any]) -> None:
        container, attributes = event["Actor"]["ID"], event["Actor"]["Attributes"]
        if container not in self._names or event["Action"] == "start":
            await self._learn_names()
        name = self._names.get(container, attributes["name"])
        incidents = self._incidents[name]
        match event["Action"]:
            case "kill" | "stop":
                signal = attributes.get("signal", "9")  # Podman names none, and takes every signal for a stop
                if container in self._names and signal in _STOP_SIGNALS:
                    self._note_stop_signal(name, graceful=signal != "9")
            case "pause" | "unpause" as action:
                if container in self._names:
                    self._note_pause_event(name, action)
            case "oom":
                incidents.oom_kills += 1
                self._on_oom(name)
            case "die":
                if container in self._names and await self._was_stopped_on_podman(container):
                    self._note_stop_signal(name, graceful=False)
                incidents.signalled = name in self._expected
                self._expected.discard(name)
                incidents.exit_codes += [] if incidents.signalled else [attributes.get("exitCode", "unknown")]
                is_requested = incidents.signalled or name in self.stopped_outside or self._is_stopped_by_run(name)
                if container in self._names and not is_requested and (code := self.last_exit_code(name)) is not None:
                    self.exits.put_nowait((name, code))
            case "start" if attributes.get(ONE_OFF_LABEL) == "True":  # `compose run` starts a new container
                self._on_one_off(name)
            case _:
                incidents.restarts += not incidents.signalled
                incidents.signalled = False
                self._note_start(name)
        self._since = "{}.{:09}".format(*divmod(event["timeNano"] + 1, 10**9))

    def take(self) -> list[ProblemNoted]:
        """Return the incidents and remarks since the last call."""
        described = sorted([*((name, one.describe()) for name, one in self._incidents.items()), *self._remarks])
        self._remarks.clear()
        self._incidents.clear()
        outside = [self.outside_changes.get_nowait() for _ in range(self.outside_changes.qsize())]
        return [ProblemNoted(where=f"service {name}", message=f"it {text}") for name, text in described if text] + outside
