"""Runs the real dashboard server in a thread on loopback, and provides an HTTP client for it."""

import http.client
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.history.store import History

uvicorn: Any = pytest.importorskip("uvicorn", reason="pip install 'meshkit-chaos[dashboard]': the dashboard is served")
pytest.importorskip("starlette", reason="pip install 'meshkit-chaos[dashboard]': the dashboard is served")


@dataclass(frozen=True)
class HttpReply:
    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()


@dataclass(frozen=True)
class Client:
    port: int

    def get(self, path: str, *, method: str = "GET", headers: Mapping[str, str] | None = None) -> HttpReply:
        """Send a request with the path exactly as given, without normalising it."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=300)
        try:
            connection.putrequest(method, path, skip_host="Host" in (headers or {}), skip_accept_encoding=True)
            for name, value in (headers or {}).items():
                connection.putheader(name, value)
            connection.endheaders()
            answer = connection.getresponse()
            return HttpReply(answer.status, {name.lower(): value for name, value in answer.getheaders()}, answer.read())
        finally:
            connection.close()

    @contextmanager
    def stream(self, path: str) -> Iterator[http.client.HTTPResponse]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=300)
        connection.request("GET", path)
        try:
            yield connection.getresponse()
        finally:
            connection.close()


@contextmanager
def serve_history(
    history: History, *, runs: Path | None = None, names: tuple[str, ...] = (), policy: Path | None = None
) -> Iterator[Client]:
    """Serve a history with the same components as the serve command. The history becomes read-only."""
    from meshkit_chaos.dashboard.server.startup import build_server_parts  # noqa: PLC0415  # needs the packages checked for above

    history.database.make_read_only()
    shown: dict[str, Any] = {"policy": policy, "overrides": None, "log": None, "compare": "", "project": "mesh"}
    with serve_components(build_server_parts(history, host="127.0.0.1", names=names, runs=runs, **shown)) as client:
        yield client


@contextmanager
def serve_components(served: Any) -> Iterator[Client]:
    """Serve the given server components on a free port, and yield a client."""
    from meshkit_chaos.dashboard.server.app import create_app  # noqa: PLC0415  # as above
    from meshkit_chaos.dashboard.server.startup import UVICORN_SETTINGS  # noqa: PLC0415  # needs the packages checked for above

    settings = uvicorn.Config(create_app(served), port=0, **{**UVICORN_SETTINGS, "timeout_graceful_shutdown": 1})
    server = uvicorn.Server(settings)
    listening = settings.bind_socket()
    listening.listen(512)
    thread = threading.Thread(target=server.run, kwargs={"sockets": [listening]}, daemon=True)
    thread.start()
    try:
        yield Client(listening.getsockname()[1])
    finally:
        server.should_exit = True
        thread.join(20)
        listening.close()
        assert not thread.is_alive(), "the server did not end"
