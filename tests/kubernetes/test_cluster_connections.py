"""Checks and client programs reach members through the API server's proxy and through port-forwards."""

import asyncio
import contextlib

import pytest

from meshkit_chaos.environments.kinds.process.certificates.store import Validity, issue_certificate, new_authority
from meshkit_chaos.environments.network.pool import OperationTimer
from meshkit_chaos.faults import (
    Start,
    Stop,
)
from meshkit_chaos.slo import Duration, HttpCheck, TcpCheck
from tests.support.environments.cluster.echo_system import EchoSystem, container, service, step, workload

URL = "http://${member.host}:8000"
ADDRESS = "${member.host}:8000"
MINUTE = Duration.parse("1m")
ECHO = """
import http.server, json, ssl, sys

class Echo(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        sent = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.send_response(404 if self.path == "/missing" else 200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"path": self.path, "sent": sent, "token": self.headers["Authorization"]}).encode())
    do_POST = do_PUT = do_GET

server = http.server.ThreadingHTTPServer(("", int(sys.argv[1])), Echo)
for folder in sys.argv[2:]:
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=folder + "/ca")
    tls.load_cert_chain(folder + "/cert", folder + "/key")
    tls.verify_mode = ssl.CERT_REQUIRED
    server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""


def http_member(*arguments, **fields):
    probe = {"tcpSocket": {"port": 8000}, "periodSeconds": 1}
    return container(command=["python3", "-c", ECHO, "8000", *arguments], readinessProbe=probe, **fields)


def test_each_check_uses_a_route_that_supports_it(namespace):
    """The member gets each request unchanged and without the cluster's token. Every check fails once the member is dead."""
    large = "0123456789" * 30_000
    proxied = [
        HttpCheck(url=f"{URL}/a%20b?c=d", path="path", equals="/a%20b?c=d"),
        HttpCheck(url=URL, method="POST", body=large, path="sent", equals=large),
        HttpCheck(url=f"{URL}/missing", status=(404, 503), path="token", equals="None"),
    ]
    forwarded = [
        HttpCheck(url=URL, headers={"Authorization": "mine"}, path="token", equals="mine"),
        HttpCheck(url=URL, method="PUT"),
        TcpCheck(address=ADDRESS, send="GET /text HTTP/1.0\r\n\r\n", expect="/text"),
        TcpCheck(address=ADDRESS),
    ]
    roles = {"a": {"http": {"url": URL, "method": "POST"}}, "b": {"tcp": {"address": ADDRESS}}}  # for their permissions
    system = EchoSystem(namespace, workload(http_member(), replicas=1, terminationGracePeriodSeconds=1))
    with system.describe(step("stop"), roles=roles, reach=None).claimed():
        run, environment = system.runner.run, system.environment
        for check in proxied + forwarded:
            result = run(environment.check("echo-0", check, MINUTE))
            assert result.ok, result.detail[:200]
        local = run(environment._checker.workload_access().locate("echo-0"))
        assert run(
            environment.check("echo-0", HttpCheck(url=f"http://{local['member.host']}:{local['member.port.http']}"), MINUTE)
        ).ok
        system.pull(Stop("echo-0"))
        assert not any(run(environment.check("echo-0", check, MINUTE)).ok for check in proxied + forwarded)
        assert "loopback" in run(environment.check("echo-0", forwarded[2], MINUTE)).detail
        system.pull(Start("echo-0"))


def test_mutual_tls_goes_through_a_port_forward(namespace, tmp_path):
    """TLS is end to end: the member sees our certificate, and its own certificate must match its host name."""
    valid = Validity(begins=0, ends=2**32)
    authority = new_authority(valid, "ec")
    pair = issue_certificate(authority, names=["echo-0.echo.mesh.svc"], valid=valid, kind="ec")
    files = {"ca": authority.cert, "cert": pair.cert, "key": pair.key}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    namespace.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tls"}, "stringData": files})
    system = EchoSystem(
        namespace, workload(http_member("/data"), replicas=1, volumes=[{"name": "data", "secret": {"secretName": "tls"}}])
    )
    right = {"host": "${member.name}.echo.mesh.svc", "tls": {"ca": "ca", "certificate": "cert", "key": "key"}}
    for change in ({}, {"host": None}, {"tls": {"ca": "ca"}}):
        with system.describe(
            step("stop"), ready={"http": {"url": f"https://{ADDRESS}"}}, reach=None, **right | change
        ).claimed():
            result = system.runner.run(system.environment.check("echo-0", HttpCheck(url=f"https://{ADDRESS}"), MINUTE))
            assert result.ok == (not change), result.detail


def test_a_response_without_a_length_is_not_charged_for_the_tunnels_late_close(namespace):
    """A quick response succeeds through a port-forward and a Service. A slow body or a late close still times out."""
    script = (
        ECHO.replace("import http", "import time, http")
        .replace("        self.wfile", "        time.sleep(1.3 * (self.path == '/slow'))\n        self.wfile")
        .replace("    do_POST", "        time.sleep(3 * (self.path == '/open'))\n    do_POST")
    )
    member = http_member() | {"command": ["python3", "-c", script, "8000"]}
    through_service, limit = f"http://echo.{namespace.name}.svc", Duration.parse("800ms")
    system = EchoSystem(namespace, workload(member, replicas=1), service())
    indicators = {"up": {"probe": {"http": {"url": through_service}}}}

    async def operation(url):
        with contextlib.suppress(TimeoutError):
            async with OperationTimer(limit).running():
                return (await system.environment._checker.workload_access().http.get(url)).is_success
        return False

    with system.describe(step("stop"), file={"indicators": indicators}, reach="port-forward").claimed():
        for path, ok in (("/", True), ("/slow", False), ("/open", False)):
            for url in (URL, through_service):
                result = system.runner.run(system.environment.check("echo-0", HttpCheck(url=url + path), limit))
                assert result.ok == ok, (url, path, result.detail)
            assert system.runner.run(operation(through_service + path)) == ok, path


IMPATIENT_SERVER = """
import http.server, sys

class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, timeout = "HTTP/1.1", float(sys.argv[1])

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

http.server.ThreadingHTTPServer(("", 8000), Handler).serve_forever()
"""


@pytest.mark.sample(1)
@pytest.mark.parametrize("keep_alive_s", [1, 2])
def test_a_tunnel_that_the_member_closed_while_idle_is_no_outage(namespace, keep_alive_s):
    """The next request starts after the member's keep-alive timeout, but before the port-forward passes on the close."""
    member = http_member() | {"command": ["python3", "-c", IMPATIENT_SERVER, str(keep_alive_s)]}
    system = EchoSystem(namespace, workload(member, replicas=1))

    async def check_after(idle_s):
        await asyncio.sleep(idle_s)
        return await system.environment.check("echo-0", HttpCheck(url=URL), Duration.parse("500ms"))

    with system.describe(step("stop"), reach="port-forward").claimed():
        for idle_s in (0, keep_alive_s + 0.05, keep_alive_s + 0.3):
            result = system.runner.run(check_after(idle_s))
            assert result.ok, (idle_s, result.detail)
