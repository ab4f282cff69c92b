"""The fake cluster on loopback, and its kubeconfig."""

import asyncio
import copy
import json
import secrets
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path

from meshkit_chaos.environments.kinds.kubernetes.client.resources import NAMESPACES, KubeObject, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.namespace import NAMESPACE_PREFIX
from meshkit_chaos.environments.protocol import Environment
from tests.support.environments.kubernetes.fake_cluster.api_server import CLUSTER_SCOPED_PREFIXES, FakeApiServer
from tests.support.environments.kubernetes.fake_cluster.chaos_mesh import FakeChaosMesh
from tests.support.environments.kubernetes.fake_cluster.cluster_settings import ClusterBehaviour
from tests.support.environments.kubernetes.fake_cluster.kubelet_and_controllers import FakeNode, first_container_status
from tests.support.environments.kubernetes.fake_cluster.object_store import ObjectStore


class FakeCluster:
    """A fake Kubernetes cluster for tests.

    ``backing`` is a deployed environment whose members become the pods. The kubeconfig is written to ``folder``.
    """

    def __init__(self, backing: Environment, folder: Path, behaviour: ClusterBehaviour | None = None) -> None:
        self.behaviour = behaviour or ClusterBehaviour()
        self.objects = ObjectStore(self.behaviour)
        self.node = FakeNode(self.objects, backing)
        self.chaos_mesh = FakeChaosMesh(self.objects, self.node)
        self.server = FakeApiServer(self.objects)
        self.url = ""
        self._folder = folder

    def write_kubeconfig(self) -> Path:
        config = {
            "current-context": "fake",
            "contexts": [{"name": "fake", "context": {"cluster": "fake", "user": "admin"}}],
            "clusters": [{"name": "fake", "cluster": {"server": self.url}}],
            "users": [{"name": "admin", "user": {"token": secrets.token_urlsafe()}}],
        }
        path = self._folder / "admin.kubeconfig"
        path.write_text(json.dumps(config, indent=2), encoding="utf-8")
        return path

    async def apply(self, manifests: Iterable[KubeObject], namespace: str) -> None:
        """Create the objects and their namespaces, and wait until all pods are ready."""
        for obj in copy.deepcopy(list(manifests)):
            if not obj["kind"].startswith(CLUSTER_SCOPED_PREFIXES):
                target = obj["metadata"].setdefault("namespace", namespace)
                if self.objects.find(NAMESPACES.kind, "", target) is None:
                    self.objects.create(NAMESPACES.new({"name": target}))
            self.objects.create(obj)
        await self.objects.until(lambda: not self._count_unready_pods())

    def _count_unready_pods(self) -> int:
        wanted = sum(
            dig(workload, "spec.replicas", 1) for kind in ("StatefulSet", "Deployment") for workload in self.objects.all(kind)
        )
        return max(0, int(wanted - sum(first_container_status(pod)["ready"] for pod in self.node.pods.values())))

    async def find_leftovers(self) -> list[str]:
        """Describe what runs have left behind, both as cluster objects and as faults on the members behind the pods."""
        leftovers = [
            f"{obj['kind']} {name_of(obj)}"
            for obj in self.objects.all()
            if obj["kind"] in {"Lease", "PodChaos", "NetworkChaos"}
            or (obj["kind"] == "PodNetworkChaos" and obj["spec"])
            or name_of(obj).startswith(NAMESPACE_PREFIX)
        ]
        for member, state in (await self.node.backing.observe()).items():
            if state.paused or state.layers or state.conditions or (member in self.node.pods and not state.up):
                leftovers.append(f"{member} is {state}")
        return leftovers + ([f"{missing} pods are not ready"] if (missing := self._count_unready_pods()) else [])

    @asynccontextmanager
    async def serve(self) -> AsyncIterator[FakeCluster]:
        """Serve the API on a free loopback port for the duration of the block."""
        listener = await asyncio.start_server(lambda *streams: self.objects.spawn(self.server.serve(*streams)), "127.0.0.1", 0)
        self.url = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        try:
            yield self
        finally:
            listener.close()
            await self.objects.close()
