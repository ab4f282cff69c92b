"""Send the notifications of ``demo --history`` through the real routing, outbox and channels to loopback receivers.

The simulation sets the clock, and the messages and their outcomes are stored in the history. The receivers verify every
signature. To make the demo interesting, they are unavailable for some minutes on one night, and one of them rejects messages on
another night. The senders learn of this only from the HTTP responses.
"""

import asyncio
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request, serve_on_loopback
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.history.projects.identity import MAIN_AREA
from meshkit_chaos.history.store import History
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.protocol import Sender
from meshkit_chaos.notify.outbox.claims import Wait
from meshkit_chaos.notify.outbox.enqueue import Decider, decide_and_enqueue, enqueue_for_stored
from meshkit_chaos.notify.outbox.table import Outbox
from meshkit_chaos.notify.outbox.workers import ChannelWorker, RecordingObserver, WorkerOptions
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.notify.routes.model import Routing
from meshkit_chaos.notify.signing import HEADER, verified
from meshkit_chaos.notify.triggers import build_results_trigger

_SECRET: Final = "only-for-this-demo"  # noqa: S105  # protects nothing: this process is both sender and receiver
_OUTAGE_REQUESTS: Final = 4
"""The number of requests that are answered with 503 on the night of the receiver outage."""
_RETRY_PERIOD_NS: Final = 3600 * 10**9
"""How long each night keeps retrying messages that are not delivered immediately."""


class WebhookReceivers:
    """The demo's two webhook receivers, for the team and for the on-call engineer.

    If ``refuses`` is set, the on-call receiver rejects all messages. ``away`` is the number of upcoming requests that fail with
    503.
    """

    def __init__(self, clock: ManualClock) -> None:
        self._clock = clock
        self.refuses = False
        self.away = 0

    @contextmanager
    def run_in_background(self) -> Iterator[str]:
        """Run the receivers in a background thread inside the block, and yield their base URL.

        Raises CannotRun if they cannot listen on loopback.
        """
        ready, stop = threading.Event(), asyncio.Event()
        started: list[tuple[str, asyncio.AbstractEventLoop]] = []

        async def serve() -> None:
            """Serve webhook requests on loopback until the stop event is set."""
            async with serve_on_loopback(self._handle_request) as url:
                started.append((url, asyncio.get_running_loop()))
                ready.set()
                await stop.wait()

        errors: list[OSError] = []

        def listen() -> None:
            """Run the server's event loop in the current thread, and record any OSError."""
            try:
                asyncio.run(serve())
            except OSError as error:
                errors.append(error)
            finally:
                ready.set()  # unblock the caller even if the server failed

        thread = threading.Thread(target=listen, name="receivers", daemon=True)
        thread.start()
        ready.wait()
        if not started:
            message = f"the demo's notification receivers cannot listen on loopback: {errors}"
            raise CannotRun(message, hint="allow this process to listen on 127.0.0.1")
        url, loop = started[0]
        try:
            yield url
        finally:
            loop.call_soon_threadsafe(stop.set)
            thread.join()

    async def _handle_request(self, request: Request) -> HttpResponse:
        """Respond to a webhook request: verify its signature, and then accept it or simulate an outage or a rejection."""
        header = request.headers.get(HEADER.lower(), "")
        if not verified(_SECRET, request.body, header, now_s=self._clock.wall_ns() // 10**9):
            return HttpResponse.from_json({"error": "the signature is invalid"}, status=401)
        if self.away > 0:
            self.away -= 1
            return HttpResponse.from_json({"error": "down for maintenance"}, status=503, Retry_After="300")
        if self.refuses and request.path == "/on-call":
            return HttpResponse.from_json({"error": "this on-call schedule is empty"}, status=410)
        return HttpResponse.from_json({"taken": request.headers.get("idempotency-key", "")})


class DemoNotifier:
    """A notifier that queues and delivers the demo's messages at the time of the simulated clock."""

    def __init__(
        self, history: History, routes: Path, clock: ManualClock, receivers: WebhookReceivers, stack: ExitStack
    ) -> None:
        """Load the routes file, start the receivers (``stack`` stops them), and open a sender for each channel."""
        self._history, self._clock, self._receivers = history, clock, receivers
        self.routing = _load_routes(routes)
        url = stack.enter_context(receivers.run_in_background())
        variables = {"DEMO_TEAM_URL": f"{url}/team", "DEMO_ON_CALL_URL": f"{url}/on-call", "DEMO_SECRET": _SECRET}
        context = SenderContext(
            secrets=SourceSecrets(folder=routes.parent, variables=variables), clock=clock, folder=routes.parent
        )
        self._senders: dict[str, Sender] = {one.id: one.open(context) for one in self.routing.channels}

    def now(self, _: object = None) -> int:
        """Return the simulated wall-clock time in nanoseconds. The argument only exists to fit a callback's signature."""
        return self._clock.wall_ns()

    def import_results(self, results: Path) -> None:
        """Import a results directory into the history, and queue its notifications."""
        added = self._history.add(results)
        enqueue_for_stored(self._history, [added.invocation], build_results_trigger(self.routing), now=self.now)

    def enqueue(self, decide: Decider) -> None:
        """Queue the notifications that ``decide`` selects, based on the current history."""
        with self._history.database.writing() as connection:
            decide_and_enqueue(connection, decide, area=MAIN_AREA, now=self.now)

    def deliver(self, *, outage: bool = False, rejected: bool = False) -> None:
        """Send the demo's pending notifications. One that is not delivered within an hour waits for the next nightly run.

        ``outage`` and ``rejected`` make the webhook receivers simulate an outage or a rejection.
        """
        self._receivers.away, self._receivers.refuses = _OUTAGE_REQUESTS if outage else 0, rejected
        outbox, observer = Outbox(self._history.database, now=self.now), RecordingObserver()
        settings = WorkerOptions(rng=lambda: 0.5, worker="demo")
        for channel, sender in self._senders.items():
            self._drain_channel(ChannelWorker(channel, sender, outbox, options=settings, observer=observer))
        for bug in observer.bugs:
            raise bug

    def _drain_channel(self, worker: ChannelWorker) -> None:
        """Deliver one channel's notifications, advancing the simulated clock until none remain or the retry period ends."""
        deadline = self._clock.wall_ns() + _RETRY_PERIOD_NS
        while (step := worker.step()) is not None:
            pause = step.until - step.at if isinstance(step, Wait) else 10**8
            if self._clock.wall_ns() + pause > deadline:
                return
            self._clock.advance_to(self._clock.monotonic_ns() + pause)


def _load_routes(routes: Path) -> Routing:
    """Load the notification routing rules from the demo's routes file."""
    value = load_routing(routes.read_bytes(), path=routes.name).value
    assert value is not None, "our own file"
    return value
