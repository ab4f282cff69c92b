"""Tests that real clients report the same for a proxy's fault as for the real event."""

import contextlib
import http.client
import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from tests.support.environments.proxy.client_programs import require, run
from tests.support.environments.proxy.running_proxy import HOST, free_port, proxy_for
from tests.support.paths import SUPPORT

SCRIPT = SUPPORT / "environments/proxy/real_events.mjs"
UPLOAD = bytes(200_000)
FAULTS = {
    "slow": ("request-delay", {"delay": "800ms"}),
    "hanging": ("connection-hang", {}),
    "overloaded": ("request-error", {"status": 429.0, "response_headers": "Retry-After: 2", "response_body": "später"}),
    "broken": ("response-cut", {}),
    "resetting": ("connection-reset", {}),
    "closed": ("connection-refused", {}),
}


@pytest.fixture(scope="module")
def ports():
    """The port of a server for each real event and version of HTTP."""
    with subprocess.Popen([require("node"), SCRIPT, "serve"], stdout=subprocess.PIPE) as server:
        try:
            yield json.loads(server.stdout.readline()) | {"closed": dict.fromkeys("12", free_port())}
        finally:
            server.terminate()


def with_curl(version: str, port: int, timeout: float):
    words = ("-s", "--noproxy", "*", "-m", timeout, "--data-binary", "@-", "-w", " %{http_code} %header{retry-after}")
    option = "--http1.1" if version == "1" else "--http2-prior-knowledge"
    done = run(require("curl"), option, *words, f"http://{HOST}:{port}/", input=UPLOAD)
    # Whether a reset meets the sending or the receiving is a matter of timing.
    return {55: 56, 16: 56}.get(done.returncode, done.returncode) or done.stdout


def with_node(version: str, port: int, timeout: float):
    return run(require("node"), SCRIPT, "call", version, port, env=os.environ | {"TIMEOUT": str(timeout)}, text=True).stdout


def with_python(port: int, timeout: float):
    outcomes = []
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=timeout)) as connection:
        try:
            for _ in range(2):
                connection.request("POST", "/", b"x")
                response = connection.getresponse()
                outcomes.append((response.status, response.getheader("retry-after"), response.read()))
        except (OSError, http.client.HTTPException) as error:
            outcomes.append(type(error))
    return outcomes


@pytest.mark.parametrize("event", FAULTS)
def test_http_clients_cannot_tell_a_fault_from_the_real_event(ports, tmp_path_factory, event) -> None:
    """Each client uploads to a server with the real problem, and through a proxy with the fault."""
    (kind, parameters), timeout = FAULTS[event], 0.5 if event == "hanging" else 30
    clients = {
        f"{client.__name__} {version}": (version, partial(client, version))
        for client in (with_curl, with_node)
        for version in "12"
    } | {"python": ("1", with_python)}
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(10) as pool:
        proxies = {
            version: stack.enter_context(proxy_for(port, tmp_path_factory.mktemp("proxy")))
            for version, port in ports["healthy"].items()
        }
        counters = [stack.enter_context(proxy.fault(kind, **parameters)) for proxy in proxies.values()]
        real = {name: pool.submit(call, ports[event][version], timeout) for name, (version, call) in clients.items()}
        injected = {name: pool.submit(call, proxies[version].port, timeout) for name, (version, call) in clients.items()}
        assert {name: call.result() for name, call in injected.items()} == {name: call.result() for name, call in real.items()}
        assert all(call.result() for call in real.values())
        assert all(affected() for affected in counters)


def test_an_error_ends_an_endless_http2_upload(ports, tmp_path) -> None:
    """The stream is closed after the response, so that the caller does not wait for its timeout."""
    script = "const r = require('http2').connect(process.argv[1]).request({':method': 'POST'}); r.write('x'); r.resume();"
    script += "r.on('response', h => console.log(h[':status'] + '')).on('close', () => process.exit(r.rstCode))"
    with proxy_for(ports["healthy"]["2"], tmp_path) as proxy, proxy.fault("request-error"):
        done = run(require("node"), "-e", script, f"http://{proxy.address}")
    assert (done.returncode, done.stdout) == (0, b"503\n")


@pytest.mark.parametrize("is_real", [pytest.param(True, marks=pytest.mark.nightly), False])
def test_slow_grpc_calls_leave_another_stream_alone(tmp_path, is_real) -> None:
    """The caller pings after each response, and a server that has sent nothing since would end the connection."""
    grpc = pytest.importorskip("grpc")

    def slow(message, _):
        time.sleep(1.5 * is_real)  # the real event is a service that takes this long
        return message

    def watch(message, context):
        yield message
        while context.is_active():
            time.sleep(0.05)

    methods = {"Slow": grpc.unary_unary_rpc_method_handler(slow), "Watch": grpc.unary_stream_rpc_method_handler(watch)}
    with ThreadPoolExecutor(12) as pool:
        server = grpc.server(pool, [grpc.method_handlers_generic_handler("test.Api", methods)])
        port = server.add_insecure_port(f"{HOST}:0")
        server.start()
        with (
            proxy_for(port, tmp_path) as proxy,
            grpc.insecure_channel(f"{HOST}:{port if is_real else proxy.port}", [("grpc.enable_http_proxy", 0)]) as channel,
            proxy.fault("request-delay", delay="1500ms", path="Slow"),
        ):
            stream, calls = channel.unary_stream("/test.Api/Watch")(b"first"), []
            next(stream)
            for _ in range(6):
                calls.append(channel.unary_unary("/test.Api/Slow").future(b"hello", timeout=30))
                time.sleep(0.25)  # each response must arrive alone, to cause a ping of its own
            assert [call.result() for call in calls] == [b"hello"] * 6
            assert stream.is_active()
        server.stop(0).wait()
