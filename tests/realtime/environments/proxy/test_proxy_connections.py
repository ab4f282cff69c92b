"""Tests of the faults that a proxy injects into any TCP protocol, on real sockets."""

import random
import socket
import threading
import time

import pytest

from meshkit_chaos.environments.proxy.connection import reset_on_close
from tests.support.environments.proxy.running_proxy import HOST, free_port, is_silent, proxy_for, read_to_end, serving
from tests.support.lab.lab_runs import wait_for


def echo(connection: socket.socket) -> None:
    while data := connection.recv(2**16):
        connection.sendall(data)


@pytest.fixture
def proxy(tmp_path):
    with serving(echo) as port, proxy_for(port, tmp_path, "tcp") as running:
        yield running


def ping(connection: socket.socket) -> bytes:
    connection.sendall(b"ping")
    return connection.recv(4)


@pytest.mark.parametrize("delayed", [False, True])
def test_bytes_pass_unchanged_after_a_half_close(proxy, delayed) -> None:
    """Several megabytes come back in order, also while they are delayed, and the connection is counted once."""
    data = random.Random(1).randbytes(5 * 2**20)
    with proxy.connect() as connection, proxy.fault("connection-delay" if delayed else "request-error", delay="20ms"):
        sender = threading.Thread(target=lambda: (connection.sendall(data), connection.shutdown(socket.SHUT_WR)))
        sender.start()
        assert read_to_end(connection) == data
        sender.join()
    assert proxy.request().requests == 1


def test_a_delay_applies_to_a_connection_that_was_open(proxy) -> None:
    """A pooled connection is delayed by at least the delay."""
    with proxy.connect() as connection:
        assert ping(connection) == b"ping"
        with proxy.fault("connection-delay", delay="200ms") as affected:
            start = time.monotonic()
            assert ping(connection) == b"ping"
            assert time.monotonic() - start >= 0.2
            assert affected() == 1


@pytest.mark.parametrize(("kind", "parameters"), [("connection-hang", {}), ("connection-delay", {"delay": "1h"})])
def test_the_revert_releases_what_was_held(proxy, kind, parameters) -> None:
    """A new connection is accepted and gets no answer until the fault ends."""
    with proxy.fault(kind, **parameters):
        connection = proxy.connect()
        connection.sendall(b"ping")
        proxy.wait_until_met(kind)
        assert is_silent(connection)
    with connection:
        assert connection.recv(4) == b"ping"


def test_a_fault_ends_by_itself_at_its_deadline(proxy) -> None:
    """Without a revert, the proxy lifts the fault."""
    with proxy.connect() as connection, proxy.fault("connection-hang", lasting="100ms"):
        assert ping(connection) == b"ping"
        wait_for(lambda: not proxy.request().faults, within=30, what="the deadline")


@pytest.mark.parametrize("kind", ["connection-hang", "connection-reset"])
def test_an_idle_connection_is_no_evidence(proxy, kind) -> None:
    """A fault that meets no data has affected nothing."""
    with proxy.connect() as connection:
        assert ping(connection) == b"ping"
        with proxy.fault(kind) as affected:
            assert affected() == 0
        assert ping(connection) == b"ping"


def test_old_and_new_connections_are_reset(proxy) -> None:
    """The caller gets a reset and not an orderly close."""
    with proxy.connect() as old:
        ping(old)
        with proxy.fault("connection-reset") as affected, proxy.connect() as new:
            for connection in (old, new):
                with pytest.raises(ConnectionResetError):
                    ping(connection)
            assert affected() == 2


@pytest.mark.parametrize("timeout", [None, 30])
def test_the_port_closes_at_the_injection(proxy, timeout) -> None:
    """Open connections are reset, and even the first new one is refused, which is the evidence. It may block or not."""
    with proxy.connect() as idle:
        ping(idle)
        closed_before = proxy.request().closed_ns
        with proxy.fault("connection-refused") as affected:
            with pytest.raises(ConnectionResetError):
                idle.recv(1)
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection((HOST, proxy.port), timeout)
            wait_for(affected, within=30, what="the evidence")
    assert proxy.request().closed_ns > closed_before
    with proxy.connect() as connection:
        assert ping(connection) == b"ping"


def test_the_proxy_listens_only_while_its_service_does(tmp_path) -> None:
    """A check that only connects must not succeed because of the proxy."""
    port = free_port()
    with proxy_for(port, tmp_path, "tcp", waits=False) as proxy:
        wait_for(lambda: proxy.request().unreachable == "connection refused", within=30, what="the reason")
        with pytest.raises(ConnectionRefusedError):
            proxy.connect()
        with serving(echo, port):
            proxy.wait_until_listening()
            with proxy.connect() as connection:
                assert ping(connection) == b"ping"
        wait_for(lambda: proxy.request().unreachable, within=30, what="the proxy notices without a caller")
        with pytest.raises(ConnectionRefusedError):
            proxy.connect()


def test_a_refusal_without_callers_has_no_evidence(proxy) -> None:
    """A refusal on another port of the machine does not count. A caller that first comes during the fault does."""
    with proxy.fault("connection-refused") as affected:
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((HOST, free_port()), 30)
        assert affected() == 0
        with pytest.raises(ConnectionRefusedError):
            proxy.connect()
        wait_for(affected, within=30, what="the evidence")


def test_the_port_closes_before_a_kill(proxy) -> None:
    """It stays closed although the service still accepts connections, and opens again afterwards."""
    proxy.request(service_is_ending=True)
    proxy.wait_until_listening()
    with pytest.raises(ConnectionRefusedError):
        proxy.connect()
    proxy.request(service_is_ending=False)
    proxy.wait_until_listening()
    with proxy.connect() as connection:
        assert ping(connection) == b"ping"


def test_a_delay_counts_when_its_caller_gives_up(proxy) -> None:
    """Holding a response back is not yet evidence, because the revert can cut the delay short."""
    with proxy.fault("connection-delay", delay="1h") as affected:
        with proxy.connect() as connection:
            connection.sendall(b"ping")
            proxy.wait_until_met("connection-delay")
            assert affected() == 0
        wait_for(affected, within=30, what="the effect")


def test_a_large_response_pays_a_delay_once(tmp_path) -> None:
    """Paying it for each MiB would take 12 s. The next response on the connection pays it again."""
    size = 32 * 2**20

    def respond(peer: socket.socket) -> None:
        for response in (bytes(size), b"ping"):
            peer.recv(4)
            peer.sendall(response)

    with (
        serving(respond) as port,
        proxy_for(port, tmp_path, "tcp") as proxy,
        proxy.fault("connection-delay", delay="400ms"),
        proxy.connect() as connection,
        connection.makefile("rb") as reader,
    ):
        for expected in (size, 4):
            start = time.monotonic()
            connection.sendall(b"ping")
            assert len(reader.read(expected)) == expected
            assert 0.4 <= time.monotonic() - start < 6


@pytest.mark.parametrize("aborts", [False, True])
def test_a_short_direct_connection_is_reported(tmp_path, aborts) -> None:
    """One connection is enough, also if it ends with a reset. The proxy's own and a mere check of the port are left out."""
    direct = []
    with serving(echo) as port, proxy_for(port, tmp_path, "tcp") as proxy, proxy.fault("connection-delay", delay="1ms"):
        with proxy.connect() as connection:
            ping(connection)
        socket.create_connection((HOST, port)).close()
        with socket.create_connection((HOST, port)) as connection:
            ping(connection)
            own_port = connection.getsockname()[1]
            if aborts:
                reset_on_close(connection)
        wait_for(lambda: direct.extend(proxy.request().direct) or direct, within=30, what="the report")
    assert [found.ports for found in direct] == [(own_port, port)]


def test_callers_from_other_networks_are_rejected(tmp_path) -> None:
    """Only the networks that the proxy was started for are served and counted."""
    with serving(echo) as port, proxy_for(port, tmp_path, "tcp", listen=(f"{HOST}/32",)) as proxy:
        with pytest.raises(ConnectionResetError), socket.create_connection((HOST, proxy.port), 30, ("127.0.0.2", 0)) as other:
            other.recv(1)
        assert proxy.request().requests == 0


@pytest.mark.parametrize("kind", ["connection-hang", "request-error"])
def test_the_proxy_stops_reading_what_it_cannot_pass_on(proxy, kind) -> None:
    """A sender is blocked long before 200 MB, whether a fault holds the data or the receiver does not read it."""
    with proxy.connect() as connection, proxy.fault(kind):
        connection.settimeout(0.5)
        with pytest.raises(TimeoutError):  # noqa: PT012  # any of the writes can block
            for _ in range(200):
                connection.sendall(bytes(2**20))
