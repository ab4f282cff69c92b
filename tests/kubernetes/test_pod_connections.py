"""Tests for the routes to a member: the API server's proxy, a port-forward, and the pod's own address."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import httpx2
import pytest
from kube_test_cluster import (
    MINUTE,
    ClusterHarness,
    async_test,
    example_manifests,
    fake_cluster_in,
    write_json,
)

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.kubernetes.client.connection import ApiConnection
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import ClusterEntry, KubeContext, UserEntry
from meshkit_chaos.environments.kinds.kubernetes.client.pod_proxy import PodProxy
from meshkit_chaos.environments.kinds.process.certificates.authority import Validity, issue_certificate, new_authority
from meshkit_chaos.faults import (
    Kill,
)
from meshkit_chaos.metric_collection.loopback_http_server import HttpResponse, Request, serve_on_loopback
from meshkit_chaos.network.pausable_request_timeout import MemberTimeout
from meshkit_chaos.slo import Duration, HttpCheck, TcpCheck

URL = "http://${member.host}:2379"
ADDRESS = "${member.host}:2379"
SINGLE_MEMBER = {"statefulset": "etcd", "count": 1}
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

server = http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Echo)
for folder in sys.argv[2:]:
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=folder + "/ca")
    tls.load_cert_chain(folder + "/cert", folder + "/key")
    tls.verify_mode = ssl.CERT_REQUIRED
    server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""


@asynccontextmanager
async def echo_cluster(folder: Path, *more: str) -> AsyncIterator[ClusterHarness]:
    service, workload = example_manifests()
    workload["spec"]["replicas"] = 1
    backing = {
        "version": 1,
        "name": "echo",
        "kind": "process",
        "members": ["echo"],
        "ports": ["client"],
        "command": [sys.executable, "-c", ECHO, "${member.port.client}", *more],
        "ready": {"tcp": {"address": "${member.host}:${member.port.client}"}, "within": "1m"},
    }
    async with fake_cluster_in(folder, [service, workload], processes=write_json(folder / "echo.yaml", backing)) as world:
        yield world


@pytest.mark.slow
@pytest.mark.parametrize("reach", ["auto", "port-forward"])
@async_test
async def test_each_check_uses_a_route_that_supports_it(tmp_path: Path, reach: str) -> None:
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
    async with echo_cluster(tmp_path) as world:
        mesh = world.open(members=SINGLE_MEMBER, reach=reach)
        for check in proxied + forwarded:
            world.cluster.server.asked.clear()
            result = await mesh.check("etcd-0", check, MINUTE)
            assert result.ok, result.detail[:200]
            way = "pods/proxy" if check in proxied and reach == "auto" else "pods/portforward"
            assert {right.resource for right in world.cluster.server.asked if "/" in right.resource} == {way}
        await mesh.pull(Kill("etcd-0"))
        for check in proxied + forwarded:
            assert not (await mesh.check("etcd-0", check, MINUTE)).ok


@pytest.mark.slow
@async_test
async def test_mutual_tls_goes_through_a_port_forward(tmp_path: Path) -> None:
    """TLS is end to end: the member sees our certificate, and its own certificate must match its host name."""
    valid = Validity(begins=0, ends=2**32)
    authority = new_authority(valid, "ec")
    pair = issue_certificate(authority, names=["etcd-0.etcd.mesh.svc"], valid=valid, kind="ec")
    for name, text in {"ca": authority.cert, "cert": pair.cert, "key": pair.key}.items():
        (tmp_path / name).write_text(text)
    right = {
        "members": SINGLE_MEMBER,
        "host": "${member.name}.etcd.mesh.svc",
        "tls": {"ca": "ca", "certificate": "cert", "key": "key"},
    }
    async with echo_cluster(tmp_path, str(tmp_path)) as world:
        for change in ({}, {"host": None}, {"tls": {"ca": "ca"}}):
            result = await world.open(**right | change).check("etcd-0", HttpCheck(url=f"https://{ADDRESS}"), MINUTE)
            assert result.ok == (not change), result.detail


@async_test
async def test_direct_reach_uses_the_pod_address(tmp_path: Path) -> None:
    """With ``reach: direct``, or for a host that is not a member, requests bypass the API server."""

    async def answer(_: Request) -> HttpResponse:
        return HttpResponse()

    async with serve_on_loopback(answer) as url, fake_cluster_in(tmp_path) as world:
        world.pod("etcd-1")["status"]["podIP"] = "127.0.0.1"
        by_name = HttpCheck(url=url.replace("127.0.0.1", "${member.host}"))
        assert (await world.open(reach="direct").check("etcd-1", by_name, MINUTE)).ok
        assert (await world.open().check("etcd-1", HttpCheck(url=url), MINUTE)).ok
        assert {right.resource for right in world.cluster.server.asked} == {"statefulsets", "pods"}


@async_test
async def test_proxy_connection_is_reused_after_an_unread_response() -> None:
    """The connection also survives a late response. Otherwise each probe needs a handshake, too slow for a distant cluster."""
    connections, arrived, released = set(), asyncio.Event(), asyncio.Event()

    async def answer(_: Request) -> HttpResponse:
        connections.add(asyncio.current_task())
        arrived.set()
        await released.wait()
        return HttpResponse(body=b"unread")

    async with serve_on_loopback(answer) as url:
        context = KubeContext(name="far", cluster=ClusterEntry(server=url), user=UserEntry())
        proxy, request = PodProxy(connection := ApiConnection(lambda: context, SystemClock())), httpx2.Request("GET", url)
        late = asyncio.create_task(proxy.send("mesh", "etcd-0", request))
        await arrived.wait()
        late.cancel()
        await asyncio.wait([late])
        released.set()
        await asyncio.gather(*proxy._abandoned)
        for _ in range(2):
            await (await proxy.send("mesh", "etcd-0", request)).aclose()
        assert len(connections) == 1
        await proxy.send("mesh", "etcd-1", request)
        assert len(connections) == 2, "a pod must not take the connection of another"
        await connection.close()


@pytest.mark.slow
@pytest.mark.parametrize("reach", ["auto", "port-forward"])
@async_test
async def test_a_stalled_api_server_is_not_the_members_failure(tmp_path: Path, reach: str) -> None:
    """The check is unknown while the server stalls, and a known failure once the member is dead."""

    async with echo_cluster(tmp_path) as world:
        mesh = world.open(members=SINGLE_MEMBER, reach=reach)
        assert (await mesh.check("etcd-0", HttpCheck(url=URL), MINUTE)).ok
        world.cluster.behaviour.stalled = True
        with pytest.raises(TimeoutError):
            async with (stalled := MemberTimeout(Duration.parse("500ms"))):
                await mesh.check("etcd-0", HttpCheck(url=URL), MINUTE)
        world.cluster.behaviour.stalled = False
        assert stalled.stopwatch.inconclusive_reason(succeeded=False)
        await mesh.pull(Kill("etcd-0"))
        async with (dead := MemberTimeout(MINUTE)):
            assert not (await mesh.check("etcd-0", HttpCheck(url=URL), MINUTE)).ok
        assert not dead.stopwatch.inconclusive_reason(succeeded=False)
