"""A real proxy in a thread of the test, in front of a port on loopback."""

import asyncio
import contextlib
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

from meshkit_chaos.environments.proxy.control import ControlRequest, ProxyLaunch, ProxyStatus, control_socket_path
from meshkit_chaos.environments.proxy.server import Proxy
from meshkit_chaos.faults import CATALOGUE, Aim
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import decode, encode
from tests.support.lab.lab_runs import wait_for

HOST = "127.0.0.1"


def free_port() -> int:
    with socket.create_server((HOST, 0)) as probe:
        return probe.getsockname()[1]


class RunningProxy:
    def __init__(self, folder: Path) -> None:
        self.folder, self.port = folder, free_port()
        self.address = f"{HOST}:{self.port}"

    def request(self, change=None, **more) -> ProxyStatus:
        with socket.socket(socket.AF_UNIX) as control, control_socket_path(self.folder, "api") as path:
            control.connect(path)
            control.sendall(encode(ControlRequest(change, **more)) + b"\n")
            with control.makefile("rb") as reply:
                return decode(reply.readline(), ProxyStatus)

    @contextlib.contextmanager
    def fault(self, kind: str, *, lasting: str = "10m", **parameters) -> Iterator[Callable[[], int]]:
        """Inject a fault of the catalogue, and yield a function that returns how often it has taken effect."""
        fault = CATALOGUE[kind]
        values = fault.aim_parameters(parameters)
        aim = Aim(node=kind, targets=("api",), members=("api",), parameters=values, lasting=Duration.parse(lasting))
        self.request(*fault.inject(aim))
        try:
            yield lambda: self.request().faults[kind].affected
        finally:
            self.request(*fault.revert(aim))

    def wait_until_met(self, kind: str, count: int = 1) -> None:
        """Wait until a fault has affected or holds back this many responses."""
        wait_for(
            lambda: max((met := self.request().faults[kind]).affected, met.held) == count, within=30, what="the fault's traffic"
        )

    def connect(self) -> socket.socket:
        return socket.create_connection((HOST, self.port), timeout=30)

    def wait_until_listening(self) -> None:
        wait_for(lambda: not self.request().unreachable, within=30, what="the proxy listens")


@contextlib.contextmanager
def proxy_for(port: int, folder: Path, protocol: str = "http", *, waits: bool = True, **settings) -> Iterator[RunningProxy]:
    """Run a proxy. An exception in its event loop fails the test."""
    proxy, errors = RunningProxy(folder), []
    keys = {"listen": (f"{HOST}/8",), "service_host": HOST, "folder": str(folder)} | settings
    launch = ProxyLaunch(service="api", protocol=protocol, port=proxy.port, service_port=port, **keys)
    with asyncio.Runner() as runner:
        loop = runner.get_loop()
        loop.set_exception_handler(lambda _, context: errors.append(context))
        serving = loop.create_task(Proxy(launch).serve())
        thread = threading.Thread(target=loop.run_until_complete, args=[asyncio.wait([serving])])
        thread.start()
        try:
            wait_for(lambda: _answers(proxy), within=30, what="the control socket")
            if waits:
                proxy.wait_until_listening()
            yield proxy
        finally:
            loop.call_soon_threadsafe(serving.cancel)
            thread.join()
    assert errors == []


def _answers(proxy: RunningProxy) -> bool:
    with contextlib.suppress(OSError):
        return bool(proxy.request())
    return False


@contextlib.contextmanager
def serving(handle: Callable[[socket.socket], None], port: int = 0) -> Iterator[int]:
    """Run a TCP server that calls ``handle`` in a thread for each connection, and yield its port."""

    def serve(connection: socket.socket) -> None:
        with connection, contextlib.suppress(OSError):
            handle(connection)

    def accept() -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=serve, args=[listener.accept()[0]], daemon=True).start()

    with socket.create_server((HOST, port)) as listener:
        thread = threading.Thread(target=accept)
        thread.start()
        try:
            yield listener.getsockname()[1]
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


def read_to_end(connection: socket.socket) -> bytes:
    return b"".join(iter(lambda: connection.recv(2**16), b""))


def is_silent(connection: socket.socket, seconds: float = 0.2) -> bool:
    connection.settimeout(seconds)
    try:
        connection.recv(1, socket.MSG_PEEK)
    except TimeoutError:
        return True
    finally:
        connection.settimeout(30)
    return False
