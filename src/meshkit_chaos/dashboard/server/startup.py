"""Configure and start the dashboard's web server. It does not start if a package or the port is unavailable."""

import gc
import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, ChaosError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.dashboard.answers import answer_branches
from meshkit_chaos.dashboard.live_runs import RunWatcher
from meshkit_chaos.dashboard.live_sources import LiveSources, build_sources, fingerprint_inputs, preload_msgspec_types
from meshkit_chaos.history.opening import open_project_history

if TYPE_CHECKING:
    from meshkit_chaos.dashboard.server.app import ServerComponents
    from meshkit_chaos.history.store import History

GC_THRESHOLDS: Final = (100_000, 50, 100)
"""The garbage collector's thresholds.

With the defaults, it scans thousands of cached results while a page is rendered, which takes 200 ms for a page that needs 30
ms.
"""
_LOOK_AHEAD_EVERY_S: Final = 5.0

UVICORN_SETTINGS: Final[dict[str, Any]] = {
    "log_level": "warning",
    "access_log": False,
    "server_header": False,
    "proxy_headers": False,
    "http": "h11",
    "ws": "none",
    "lifespan": "off",
    "limit_concurrency": 500,
    "timeout_graceful_shutdown": 5,
}
"""Uvicorn's settings. Requests over ``limit_concurrency`` get a 503, and open responses get 5 s at shutdown."""


def serve(*, history: str, artifacts: str | None, host: str, port: int, **options: Any) -> None:
    """Serve the dashboard until SIGINT or SIGTERM.

    Raises CannotRun if the server's packages are not installed or the port is unavailable, and HistoryProblem.
    """
    try:
        import uvicorn  # noqa: PLC0415  # optional extra

        from meshkit_chaos.dashboard.server.app import create_app  # noqa: PLC0415  # optional extra
    except ImportError as error:
        raise CannotRun(
            f"the dashboard server needs {error.name}, which is not installed",
            hint="install meshkit-chaos[dashboard], or use `meshkit-chaos dashboard export`, which needs no extra packages",
        ) from error
    gc.set_threshold(*GC_THRESHOLDS)
    with open_project_history(history, artifacts=artifacts, name=options["project"]) as opened:
        opened.database.make_read_only()
        served = build_server_parts(opened, host=host, **options)
        with open_listening_socket(host, port) as listener, _deciding_ahead(served.sources):
            logger.info(
                f"serving {opened.database.name} on http://{_format_host(host)}:{listener.getsockname()[1]}; press Ctrl-C "
                "to stop"
            )
            server = uvicorn.Server(uvicorn.Config(create_app(served), **UVICORN_SETTINGS))
            for signum in (signal.SIGINT, signal.SIGTERM):
                # uvicorn raises the signal again after shutdown, and a requested stop is not a failure
                signal.signal(signum, lambda *_: None)
            server.run(sockets=[listener])


@contextmanager
def _deciding_ahead(sources: LiveSources) -> Iterator[None]:
    """Ask the gate in the background after each change. A page waits for the decision, which can take seconds."""
    stop = threading.Event()

    def decide() -> None:
        while not stop.is_set():
            with suppress(ChaosError):  # the next page reports it
                answer_branches(sources.current())
            stop.wait(_LOOK_AHEAD_EVERY_S)

    threading.Thread(target=decide, name="gate", daemon=True).start()
    try:
        yield
    finally:
        stop.set()


def open_listening_socket(host: str, port: int) -> socket.socket:
    """Return a TCP socket that listens on the host and port. Raises CannotRun if it cannot be bound."""
    try:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        return socket.create_server((host, port), family=family, backlog=512)
    except (OSError, UnicodeError) as error:
        raise CannotRun(
            f"cannot listen on {_format_host(host)}:{port}: {getattr(error, 'strerror', None) or error}",
            hint="another program may be using the port; choose another --port, or 0 for a free one",
        ) from error


def _format_host(host: str) -> str:
    """Return the host for use in a URL, with brackets around an IPv6 address."""
    return f"[{host}]" if ":" in host else host


def build_server_parts(
    history: History, *, host: str, names: tuple[str, ...] = (), runs: Path | None = None, **source_options: Any
) -> ServerComponents:
    """Build the pages, metrics, badges, API and downloads that the dashboard server provides for a history.

    ``names`` are the host names that it accepts in addition to loopback and ``host``.
    """
    from meshkit_chaos.dashboard.server.app import LOOPBACK_HOSTS, ServerComponents  # noqa: PLC0415  # optional extra

    preload_msgspec_types()
    files = (source_options.get(name) for name in ("policy", "overrides", "allowed_signers", "log"))
    return ServerComponents(
        sources=LiveSources(
            partial(build_sources, history, **source_options, runs=runs, served=True),
            partial(fingerprint_inputs, history, *files),
        ),
        watch=(lambda: RunWatcher(runs, SystemClock())) if runs is not None else None,
        hosts=LOOPBACK_HOSTS | {_format_host(host), *names},
    )
