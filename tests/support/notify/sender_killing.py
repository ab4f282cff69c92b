"""Helpers that kill a sender with SIGKILL at a chosen point of its work, so tests are repeatable on a busy machine.

``start_fork_server`` runs ``meshkit-chaos`` commands and tracks their process ids. ``KillingHandler`` wraps a server's handler
and kills the running command in the middle of a request.
"""

import asyncio
import contextlib
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from meshkit_chaos.environments.network.loopback_server import Handler, HttpResponse, Request
from tests.support.notify.tracker_harness import TOKEN

KillPhase = Literal["begun", "arrived", "processed", "answered"]
"""When to kill: after the process starts, when a request arrives, after it is processed, or after it is answered."""
_EXIT_DELAY_S = 0.02
"""Roughly how long a sender takes to exit after it receives a response."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KillPoint:
    """The point at which to kill a sender.

    ``request`` is the zero-based index of the request, counting only writes if ``writing`` is set. ``later`` is an extra delay
    in seconds.
    """

    when: KillPhase
    request: int = 0
    writing: bool = False
    later: float = 0.0


@dataclass
class ForkServer:
    """A runner of ``meshkit-chaos`` commands. Once ``begun`` is set, ``pid`` is the id of the running command."""

    process: subprocess.Popen[str]
    pid: int = 0
    begun: threading.Event = field(default_factory=threading.Event)

    def run(self, *arguments: object, kill_after: float | None = None) -> int:
        """Run a command and return its exit code. If ``kill_after`` is given, kill it after that many seconds."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.begun.clear()
        self.process.stdin.write(json.dumps([str(one) for one in arguments]) + "\n")
        self.process.stdin.flush()
        self.pid = json.loads(self.process.stdout.readline())["pid"]
        self.begun.set()
        if kill_after is not None:
            time.sleep(kill_after)  # the delay is the randomly chosen kill time
            kill(self.pid)
        return int(json.loads(self.process.stdout.readline())["status"])


@contextlib.contextmanager
def start_fork_server() -> Iterator[ForkServer]:
    script = Path(__file__).with_name("command_forge.py")
    process = subprocess.Popen(
        [sys.executable, script],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
        env={**os.environ, "TRACKER_TOKEN": TOKEN},
    )
    try:
        yield ForkServer(process)
    finally:
        process.kill()
        process.communicate()


def kill(pid: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)


@dataclass
class KillingHandler:
    """An HTTP handler wrapper that kills the running sender at a ``KillPoint``.

    ``asked`` counts the last sender's requests, and ``first_s`` is the time until its first request. Set ``forge`` once the
    server's address is known.
    """

    handler: Handler
    forge: ForkServer = field(init=False)
    asked: int = 0
    first_s: float = 0.0
    _death: KillPoint | None = None
    _begun: float = 0.0

    def run(self, *arguments: object, death: KillPoint | None = None) -> int:
        """Run one command, kill it at ``death`` unless it exits earlier, and return its exit code."""
        self._death, self.asked, self._begun = death, 0, time.monotonic()
        early = death is not None and death.when == "begun"
        return self.forge.run(*arguments, kill_after=death.later if death is not None and early else None)

    async def __call__(self, request: Request) -> HttpResponse:
        death = self._death
        if not self.asked:
            self.first_s = time.monotonic() - self._begun
        if death is not None and death.writing and request.method == "GET":
            return await self.handler(request)
        self.asked += 1
        if death is None or death.when == "begun" or self.asked != death.request + 1:
            return await self.handler(request)
        await asyncio.to_thread(self.forge.begun.wait)  # a request can arrive before the pid is known
        if death.when == "arrived":
            kill(self.forge.pid)
            raise ConnectionResetError
        answer = await self.handler(request)
        if death.when == "processed":
            kill(self.forge.pid)
            raise ConnectionResetError
        asyncio.get_running_loop().call_later(death.later, kill, self.forge.pid)
        return answer


def random_kill_point(chance: random.Random, *, requests: int, first_s: float) -> KillPoint:
    """Choose a kill point for a sender that makes ``requests`` requests, the first after ``first_s`` seconds."""
    when: KillPhase = chance.choice(("begun", "arrived", "processed", "answered"))
    longest = {"begun": first_s, "answered": _EXIT_DELAY_S}.get(when, 0.0)
    return KillPoint(when=when, request=chance.randrange(requests), later=chance.uniform(0.0, longest))
