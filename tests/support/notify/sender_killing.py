"""Helpers that kill a sender with SIGKILL at a chosen point of its work, so tests are repeatable on a busy machine.

``KillingHandler`` runs ``meshkit-chaos`` commands, wraps a server's handler, and kills the command in the middle of a request.
"""

import asyncio
import contextlib
import os
import random
import signal
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from meshkit_chaos.environments.network.loopback_server import Handler, HttpResponse, Request
from tests.support.notify.tracker_harness import TOKEN
from tests.support.preloaded.commands import start_command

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


def kill(pid: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)


@dataclass
class KillingHandler:
    """An HTTP handler wrapper that kills the running sender at a ``KillPoint``.

    ``asked`` counts the last sender's requests, and ``first_s`` is the time until its first request.
    """

    handler: Handler
    asked: int = 0
    first_s: float = 0.0
    _death: KillPoint | None = None
    _begun: float = 0.0
    _pid: int = 0
    _starting: threading.Lock = field(default_factory=threading.Lock)

    def run(self, *arguments: object, death: KillPoint | None = None) -> int:
        """Run one command, kill it at ``death`` unless it exits earlier, and return its exit code."""
        self._death, self.asked = death, 0
        variables = os.environ | {"TRACKER_TOKEN": TOKEN}
        with self._starting, Path(os.devnull).open("wb") as nowhere:
            sender = start_command(list(map(str, arguments)), cwd=Path(), variables=variables, stdout=nowhere, stderr=nowhere)
            self._pid, self._begun = sender.pid, time.monotonic()
        if death is not None and death.when == "begun":
            time.sleep(death.later)  # the delay is the randomly chosen kill time
            sender.kill()
        return sender.wait()

    async def __call__(self, request: Request) -> HttpResponse:
        with self._starting:  # a request can arrive before the pid is known
            death, pid = self._death, self._pid
        if not self.asked:
            self.first_s = time.monotonic() - self._begun
        if death is not None and death.writing and request.method == "GET":
            return await self.handler(request)
        self.asked += 1
        if death is None or death.when == "begun" or self.asked != death.request + 1:
            return await self.handler(request)
        if death.when == "arrived":
            kill(pid)
            raise ConnectionResetError
        answer = await self.handler(request)
        if death.when == "processed":
            kill(pid)
            raise ConnectionResetError
        asyncio.get_running_loop().call_later(death.later, kill, pid)
        return answer


def random_kill_point(chance: random.Random, *, requests: int, first_s: float) -> KillPoint:
    """Choose a kill point for a sender that makes ``requests`` requests, the first after ``first_s`` seconds."""
    when: KillPhase = chance.choice(("begun", "arrived", "processed", "answered"))
    longest = {"begun": first_s, "answered": _EXIT_DELAY_S}.get(when, 0.0)
    return KillPoint(when=when, request=chance.randrange(requests), later=chance.uniform(0.0, longest))
