"""Tests that curl, grpcio and the clients of PostgreSQL and Redis report the right error for each fault of a proxy."""

import contextlib
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.kinds.process.certificates.store import Validity, issue_certificate, new_authority
from meshkit_chaos.scenario.environment.settings import TlsFiles
from tests.support.environments.proxy.client_programs import require, run
from tests.support.environments.proxy.running_proxy import HOST, free_port, proxy_for
from tests.support.lab.lab_runs import wait_for

PAGE = random.Random(1).randbytes(3 * 2**20)


@contextlib.contextmanager
def running(*argv, **options):
    with subprocess.Popen(list(map(str, argv)), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **options) as process:
        try:
            yield
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def tls(tmp_path_factory) -> TlsFiles:
    now = SystemClock().wall_ns() / 1e9
    folder, valid = tmp_path_factory.mktemp("tls"), Validity(begins=now - 60, ends=now + 86400)
    authority = new_authority(valid, "ec")
    pair = issue_certificate(authority, names=[HOST], valid=valid, kind="ec")
    for name, text in {"ca": authority.cert, "certificate": pair.cert, "key": pair.key}.items():
        (folder / name).write_text(text, encoding="ascii")
    return TlsFiles(ca=str(folder / "ca"), certificate=str(folder / "certificate"), key=str(folder / "key"))


@pytest.fixture(scope="module")
def caddy(tmp_path_factory, tls):
    """The ports of a web server that speaks both versions of HTTP, without TLS and with it."""
    folder, ports = tmp_path_factory.mktemp("caddy"), {"http": free_port(), "https": free_port()}
    (folder / "page").write_bytes(PAGE)
    common = {"routes": [{"handle": [{"handler": "file_server", "root": str(folder)}]}], "automatic_https": {"disable": True}}
    servers = {name: common | {"listen": [f"{HOST}:{port}"], "protocols": ["h1", "h2", "h2c"]} for name, port in ports.items()}
    servers["https"]["tls_connection_policies"] = [{"default_sni": HOST}]
    certificates = {"certificates": {"load_files": [{"certificate": tls.certificate, "key": tls.key}]}}
    config = {"admin": {"disabled": True}, "apps": {"http": {"servers": servers}, "tls": certificates}}
    (folder / "caddy.json").write_text(json.dumps(config), encoding="ascii")
    with running(
        require("caddy", str(Path(sys.executable).parent)), "run", "--config", folder / "caddy.json", env={"HOME": str(folder)}
    ):
        yield ports


@pytest.mark.parametrize(
    ("protocol", "option", "version", "cut_code"),
    [
        ("http", "--http1.1", "1.1", 56),
        ("http", "--http2", "1.1", 56),
        ("http", "--http2-prior-knowledge", "2", 92),
        ("https", "--http1.1", "1.1", 56),
        ("https", "--http2", "2", 92),
    ],
)
def test_curl(caddy, tls, tmp_path, protocol, option, version, cut_code) -> None:
    """A page arrives whole without a fault, and each fault gives curl's exit code or status for that error."""
    with proxy_for(caddy[protocol], tmp_path, protocol, tls=tls if protocol == "https" else None) as proxy:

        def curl(*more: str) -> tuple[int, str]:
            words = ("-s", "--noproxy", "*", "--cacert", tls.ca, "-o", tmp_path / "page", "-w", "%{http_version} %{http_code}")
            done = run(require("curl"), option, *words, *more, f"{protocol}://{proxy.address}/page")
            return done.returncode, done.stdout.decode()

        assert curl("-H", f"x-long: {'x' * 30_000}") == (0, f"{version} 200")
        assert (tmp_path / "page").read_bytes() == PAGE
        with proxy.fault("request-error", status=502.0):
            assert curl() == curl("--data-binary", f"@{tmp_path / 'page'}") == (0, f"{version} 502")
        with proxy.fault("response-cut"):
            assert curl()[0] == cut_code
        for kind, parameters in (("request-delay", {"delay": "1h"}), ("connection-hang", {})):
            with proxy.fault(kind, **parameters) as affected:
                assert curl("--max-time", "0.5")[0] == 28
                wait_for(affected, within=30, what="the evidence that the caller gave up")
        with proxy.fault("connection-refused"):
            assert curl()[0] == 7
        assert curl() == (0, f"{version} 200")
        assert proxy.request().not_http == 0


def test_tls_passes_through_a_tcp_proxy(caddy, tls, tmp_path) -> None:
    """The proxy needs no certificate, and a reset breaks the handshake."""
    with proxy_for(caddy["https"], tmp_path, "tcp") as proxy:
        words = (require("curl"), "-s", "--noproxy", "*", "--cacert", tls.ca, f"https://{proxy.address}/page")
        assert run(*words).stdout == PAGE
        with proxy.fault("connection-reset"):
            assert run(*words).returncode == 35


@pytest.fixture(params=["http", "https"])
def rpc(request, tls, tmp_path):
    """The module grpc, a proxy, a channel through it, and the server, whose methods echo one message or a stream."""
    grpc = pytest.importorskip("grpc")
    methods = {
        "Echo": grpc.unary_unary_rpc_method_handler(lambda message, _: message),
        "Slow": grpc.unary_unary_rpc_method_handler(lambda message, _: message),
        "Stream": grpc.stream_stream_rpc_method_handler(lambda messages, _: messages),
    }
    ca, certificate, key = (Path(path).read_bytes() for path in (tls.ca, tls.certificate, tls.key))
    is_secure, options = request.param == "https", [("grpc.enable_http_proxy", 0), ("grpc.enable_retries", 0)]
    with ThreadPoolExecutor(8) as pool:
        server = grpc.server(pool, [grpc.method_handlers_generic_handler("test.Api", methods)])
        credentials = grpc.ssl_server_credentials([(key, certificate)], ca, require_client_auth=True)
        port = server.add_secure_port(f"{HOST}:0", credentials) if is_secure else server.add_insecure_port(f"{HOST}:0")
        server.start()
        with (
            proxy_for(port, tmp_path, request.param, tls=tls if is_secure else None) as proxy,
            grpc.secure_channel(proxy.address, grpc.ssl_channel_credentials(ca), options)
            if is_secure
            else grpc.insecure_channel(proxy.address, options) as channel,
        ):
            yield grpc, proxy, channel, server
        server.stop(0).wait()


def test_grpc_calls_get_real_statuses(rpc) -> None:
    """Each fault gives the status that a client would get from the real failure, and the channel keeps working."""
    grpc, proxy, channel, _ = rpc
    echo = channel.unary_unary("/test.Api/Echo")

    def status(message: bytes = b"hello", timeout: float = 30):
        call = echo.future(message, timeout=timeout)
        assert call.code() != grpc.StatusCode.OK or call.result() == message
        return call.code().name

    with proxy.fault("request-error"):  # the first call of the connection precedes the service's settings
        assert [status(), status(PAGE)] == ["UNAVAILABLE"] * 2
    with proxy.fault("request-error", grpc_status="resource-exhausted", share="50%") as affected:
        statuses = [status(PAGE[: 70_000 * (number % 2)]) for number in range(60)]
        assert statuses.count("RESOURCE_EXHAUSTED") == affected() == 60 - statuses.count("OK") > 10
    with proxy.fault("request-error", response_headers="Grpc-Retry-Pushback-Ms: 20", response_body="100% belegt, später"):
        call = echo.future(b"", timeout=30)
        assert (call.details(), dict(call.trailing_metadata())["grpc-retry-pushback-ms"]) == ("100% belegt, später", "20")
    with proxy.fault("response-cut"):
        assert status() == "INTERNAL"
    for kind, parameters in (("request-delay", {"delay": "1h"}), ("connection-hang", {})):
        with proxy.fault(kind, **parameters) as affected:
            assert status(timeout=0.3) == "DEADLINE_EXCEEDED"
            wait_for(affected, within=30, what="the evidence that the caller gave up")
    assert status(PAGE) == "OK"
    with proxy.fault("connection-reset"):
        assert status() == "UNAVAILABLE"


def test_delayed_grpc_calls_do_not_stall_their_connection(rpc) -> None:
    """Large responses are held back while other calls pass, and arrive whole after the revert."""
    _, proxy, channel, _ = rpc
    with proxy.fault("request-delay", delay="1h", path="/Slow$"):
        held = [channel.unary_unary("/test.Api/Slow").future(PAGE, timeout=60) for _ in range(5)]
        proxy.wait_until_met("request-delay", 5)
        assert list(channel.stream_stream("/test.Api/Stream")(iter([b"a", PAGE, b"c"]), timeout=30)) == [b"a", PAGE, b"c"]
        assert not any(call.done() for call in held)
    assert all(call.result() == PAGE for call in held)


def test_a_grpc_server_can_shut_down_gracefully(rpc) -> None:
    """A call in progress is completed after the server's GOAWAY."""
    _, _, channel, server = rpc

    def messages():
        yield b"before"
        wait_for(lambda: received, within=30, what="the first response")
        server.stop(30)
        yield b"after"

    received = []
    received.extend(channel.stream_stream("/test.Api/Stream")(messages(), timeout=30))
    assert received == [b"before", b"after"]


def test_redis_cli(tmp_path) -> None:
    """The client names a reset and a refusal, and gets its reply late or not at all."""
    port = free_port()
    with (
        running(require("redis-server"), "--bind", HOST, "--port", port, "--save", "", cwd=tmp_path),
        proxy_for(port, tmp_path, "tcp") as proxy,
    ):
        ping = (require("redis-cli"), "-p", proxy.port, "PING")
        with proxy.fault("connection-delay", delay="100ms") as affected:
            assert (run(*ping).stdout, affected()) == (b"PONG\n", 1)
        with proxy.fault("connection-reset"):
            assert b"Connection reset by peer" in run(*ping).stderr
        with proxy.fault("connection-refused"):
            assert b"Connection refused" in run(*ping).stderr
        with proxy.fault("connection-hang"):
            assert run("timeout", "0.5", *ping).returncode == 124


def test_psycopg(tmp_path) -> None:
    """An open session is lost in a reset, and new ones are refused or time out."""
    psycopg = pytest.importorskip("psycopg")
    programs, port = os.pathsep.join(map(str, Path("/usr/lib/postgresql").glob("*/bin"))), free_port()
    user = {"user": "nobody", "cwd": "/"} if os.geteuid() == 0 else {}
    with contextlib.ExitStack() as stack:
        data = stack.enter_context(tempfile.TemporaryDirectory())
        shutil.chown(data, user.get("user", os.geteuid()))
        assert run(require("initdb", programs), "--no-sync", "-U", "test", "-A", "trust", data, **user).returncode == 0
        stack.enter_context(running(require("postgres", programs), "-D", data, "-h", HOST, "-p", port, "-k", "", **user))
        proxy = stack.enter_context(proxy_for(port, tmp_path, "tcp"))
        wait_for(lambda: not run(require("pg_isready", programs), "-h", HOST, "-p", port).returncode, within=60, what="start")
        address = f"host={HOST} port={proxy.port} user=test dbname=postgres"
        session = stack.enter_context(contextlib.closing(psycopg.connect(address)))
        with proxy.fault("connection-delay", delay="50ms"):
            assert session.execute("select 1").fetchone() == (1,)
        with proxy.fault("connection-refused"):
            with pytest.raises(psycopg.OperationalError, match="closed the connection unexpectedly"):
                session.execute("select 1")
            with pytest.raises(psycopg.OperationalError, match="Connection refused"):
                psycopg.connect(address)
        with proxy.fault("connection-hang"), pytest.raises(psycopg.errors.ConnectionTimeout):
            psycopg.connect(address, connect_timeout=2)
