"""Tests for the routes to a member: the API server's proxy and the pod's own address."""

import asyncio
from pathlib import Path

import httpx2

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.kinds.kubernetes.client.connection import ApiConnection
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import ClusterEntry, KubeContext, UserEntry
from meshkit_chaos.environments.kinds.kubernetes.pods.connections import PodProxy
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request, serve_on_loopback
from meshkit_chaos.slo import HttpCheck
from tests.support.environments.kubernetes.kube_test_cluster import (
    MINUTE,
    async_test,
    fake_cluster_in,
)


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
