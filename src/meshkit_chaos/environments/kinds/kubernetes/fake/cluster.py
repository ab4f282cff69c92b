"""A complete fake Kubernetes cluster on loopback, with TLS and kubeconfig files for it."""

from __future__ import annotations

import asyncio
import base64
import copy
import json
import secrets
import ssl
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path

from meshkit_chaos.clock import SystemClock, ulid
from meshkit_chaos.environments.kinds.kubernetes.actions.resource_usage_monitor import is_meter_pod
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import NAMESPACES, KubeObject, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.fake.admission import ADMINISTRATOR, check_schema
from meshkit_chaos.environments.kinds.kubernetes.fake.api_server import CLUSTER_SCOPED_PREFIXES, FakeApiServer
from meshkit_chaos.environments.kinds.kubernetes.fake.chaos_mesh import FakeChaosMesh
from meshkit_chaos.environments.kinds.kubernetes.fake.cluster_settings import ClusterBehaviour
from meshkit_chaos.environments.kinds.kubernetes.fake.kubelet_and_controllers import FakeNode, first_container_status
from meshkit_chaos.environments.kinds.kubernetes.fake.object_store import ObjectStore
from meshkit_chaos.environments.kinds.kubernetes.run_namespace import NAMESPACE_PREFIX
from meshkit_chaos.environments.kinds.process.certificates.authority import (
    CertificatePair,
    Validity,
    issue_certificate,
    new_authority,
)
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription


class FakeCluster:
    """A fake Kubernetes cluster for tests.

    ``backing`` is a deployed environment whose members become the pods. Certificates and kubeconfigs are written to ``folder``.
    """

    def __init__(self, backing: Environment, folder: Path, behaviour: ClusterBehaviour | None = None) -> None:
        self.behaviour = behaviour or ClusterBehaviour()
        self.objects = ObjectStore(self.behaviour)
        self.node = FakeNode(self.objects, backing)
        self.chaos_mesh = FakeChaosMesh(self.objects, self.node)
        self.server = FakeApiServer(self.objects, self.node)
        self.url = ""
        self._folder = folder
        self._valid = Validity(begins=self.objects.now() - 3600, ends=self.objects.now() + 30 * 86400)
        self.authority = new_authority(self._valid, "ec")

    def issue_certificate(self, *names: str) -> CertificatePair:
        """Issue a server or client certificate from the cluster's CA. For a client, the first name is the user name."""
        return issue_certificate(self.authority, names=names, valid=self._valid, kind="ec")

    def token(self, user: str = ADMINISTRATOR) -> str:
        token = secrets.token_urlsafe()
        self.server.users[token] = user
        return token

    def write_kubeconfig(self, user: str = ADMINISTRATOR) -> Path:
        cluster = {"server": self.url, "certificate-authority-data": base64.b64encode(self.authority.cert.encode()).decode()}
        config = {
            "current-context": "fake",
            "contexts": [{"name": "fake", "context": {"cluster": "fake", "user": user}}],
            "clusters": [{"name": "fake", "cluster": cluster}],
            "users": [{"name": user, "user": {"token": self.token(user)}}],
        }
        path = self._folder / f"{user.rpartition(':')[2]}.kubeconfig"
        path.touch(mode=0o600)
        path.write_text(json.dumps(config, indent=2), encoding="utf-8")
        return path

    async def apply(self, manifests: Iterable[KubeObject], namespace: str) -> None:
        """Create the objects and their namespaces, and wait until all pods are ready."""
        for obj in copy.deepcopy(list(manifests)):
            check_schema(obj)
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
            or dig(obj, "spec.hostPID")
            or is_meter_pod(obj)
            or name_of(obj).startswith(NAMESPACE_PREFIX)
        ]
        for member, state in (await self.node.backing.observe()).items():
            if state.paused or state.layers or state.conditions or (member in self.node.pods and not state.up):
                leftovers.append(f"{member} is {state}")
        return leftovers + ([f"{missing} pods are not ready"] if (missing := self._count_unready_pods()) else [])

    @asynccontextmanager
    async def serve(self) -> AsyncIterator[FakeCluster]:
        """Serve the API over TLS on a free loopback port for the duration of the block."""
        certificate, pem = self.issue_certificate("kubernetes", "127.0.0.1"), self._folder / "api-server.pem"
        pem.touch(mode=0o600)
        pem.write_text(certificate.cert + certificate.key, encoding="ascii")
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=self.authority.cert)
        tls.load_cert_chain(pem)
        tls.verify_mode = ssl.CERT_OPTIONAL
        listener = await asyncio.start_server(
            lambda *streams: self.objects.spawn(self.server.serve(*streams)), "127.0.0.1", 0, ssl=tls
        )
        self.url = f"https://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        try:
            yield self
        finally:
            listener.close()
            await self.objects.close()


@asynccontextmanager
async def process_backed_cluster(description: EnvironmentDescription, folder: Path) -> AsyncIterator[FakeCluster]:
    """Run a fake cluster whose pods are the members of a ``process`` environment, which it deploys and tears down."""
    marker = ulid(SystemClock())
    backing = ProcessEnvironment.prepare(folder / "backing", description, environment_id="backing", marker=marker, overrides={})
    try:
        await backing.deploy()
        async with FakeCluster(backing, folder).serve() as cluster:
            yield cluster
    finally:
        await backing.teardown()
        await backing.close()
