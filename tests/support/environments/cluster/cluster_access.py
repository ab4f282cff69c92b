"""Access to a running test cluster: its API, and the true state of its nodes, without using the tool under test."""

import contextlib
import http.client
import json
import os
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import yaml

from meshkit_chaos.environments.network.isolated.namespaces import CLONE_NEWNET, OWN_NETWORK, enter_namespace
from tests.support.environments.cluster.cluster_images import Files, image_archive
from tests.support.environments.polling import eventually

CONTROL_PLANE = "control-plane"
ZONES = {"n1": "z1", "n2": "z1", "n3": "z2"}
CGROUPS = Path("/sys/fs/cgroup")
_CLUSTER_WIDE = ("Cluster", "CustomResourceDefinition", "ValidatingAdmissionPolicy")
_RUNNING = ("apis/apps/v1/{}/statefulsets", "apis/apps/v1/{}/deployments", "apis/apps/v1/{}/replicasets", "api/v1/{}/services")


def kubernetes_program(name: str) -> Path:
    """Return the path of a program beside the real ``kubelet``. On PATH, that directory would shadow another etcd."""
    return Path(shutil.which("kubelet") or "kubelet").resolve().with_name(name)


def output_of(*words: object, stdin: str | bytes = b"", check: bool = True) -> str:
    """Run a command without proxies and return its stdout. With ``check``, assert that it succeeds."""
    variables = {name: text for name, text in os.environ.items() if not name.lower().endswith("_proxy")}
    data = stdin.encode() if isinstance(stdin, str) else stdin
    done = subprocess.run([*map(str, words)], input=data, capture_output=True, check=False, timeout=300, env=variables)
    assert not check or done.returncode == 0, f"{words}: {done.stderr.decode(errors='replace')}"
    return done.stdout.decode(errors="replace")


def process_status(pid: int) -> dict[str, str]:
    """Return the fields of /proc/PID/status, or none if the process is gone."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return dict(line.partition(":\t")[::2] for line in Path(f"/proc/{pid}/status").read_text(errors="replace").splitlines())
    return {}


@dataclass(frozen=True)
class Limits:
    """The limits of a cgroup, in bytes and cores. None means unlimited."""

    memory: int | None
    cpu: float | None


@dataclass(frozen=True)
class Cgroup:
    """The cgroup of a pod or container. Reading it is cheap, and works while the API server is stalled."""

    path: Path

    def read(self, file: str) -> str:
        """Return the text of a controller's file, such as ``cpu.stat``."""
        return (CGROUPS / file.partition(".")[0] / self.path / file).read_text()

    def pids(self) -> list[int]:
        """Return the host's ids of the processes in this cgroup and below it."""
        found = []
        for directory, _, _ in os.walk(CGROUPS / "pids" / self.path):
            with contextlib.suppress(OSError):  # the container has just ended
                found += map(int, Path(directory, "cgroup.procs").read_text().split())
        return sorted(found)

    def states(self) -> dict[int, str]:
        """Return the state of each process, such as S (sleeping) or T (stopped)."""
        return {pid: status["State"][0] for pid in self.pids() if (status := process_status(pid))}

    def limits(self) -> Limits:
        memory, quota, period = (
            int(self.read(file)) for file in ("memory.limit_in_bytes", "cpu.cfs_quota_us", "cpu.cfs_period_us")
        )
        return Limits(memory=memory if memory < 2**62 else None, cpu=quota / period if quota > 0 else None)


@dataclass(frozen=True)
class Cluster:
    """A running cluster. ``machines`` holds the host's pid of the init process of each node and of the control plane."""

    folder: Path
    name: str
    port: int
    machines: dict[str, int]

    @classmethod
    def attach(cls, folder: Path) -> Cluster:
        return cls(folder.resolve(), **json.loads((folder / "cluster.json").read_text()))

    @property
    def kubeconfig(self) -> Path:
        return self.folder / "admin.kubeconfig"

    def write_kubeconfig(self, path: Path, *, namespace: str = "default", token: str = "", server: str = "") -> Path:
        """Write a kubeconfig for the owner of ``token``, or else for the administrator."""
        admin = {"client-certificate": f"{self.folder}/admin.crt", "client-key": f"{self.folder}/admin.key"}
        cluster = {"server": server or f"https://127.0.0.1:{self.port}", "certificate-authority": f"{self.folder}/ca.crt"}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": namespace}}],
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": token} if token else admin}],
        }
        path.write_text(json.dumps(config))
        return path

    def kubectl(self, *words: object, **options) -> str:
        files = (f"--kubeconfig={self.kubeconfig}", f"--cache-dir={self.folder}/cache")
        return output_of(kubernetes_program("kubectl"), *files, *words, **options)

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.folder / "ca.crt")
        context.load_cert_chain(self.folder / "admin.crt", self.folder / "admin.key")
        return context

    @contextlib.contextmanager
    def response(self, method: str, path: str, body: dict | None = None) -> Iterator[http.client.HTTPResponse]:
        """Send a request as the administrator, and assert that it succeeds. PATCH is a server-side apply."""
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", self.port, context=self._tls, timeout=120)) as api:
            content_type = "application/apply-patch+yaml" if method == "PATCH" else "application/json"
            api.request(method, path, body and json.dumps(body), {"Content-Type": content_type})
            with api.getresponse() as response:
                assert response.status < 300, f"{method} {path}: {response.read().decode()}"
                yield response

    def request(self, method: str, path: str, body: dict | None = None) -> dict:
        """Return the API server's JSON response. For polling, this is much cheaper than kubectl."""
        with self.response(method, path, body) as response:
            return json.load(response)

    def run_on(self, machine: str, *words: object, **options) -> str:
        """Run one of the host's programs on a node or on the control plane."""
        namespaces = ("--net", "--mount", "--pid", "--uts", "--ipc")
        return output_of("nsenter", f"--target={self.machines[machine]}", *namespaces, *words, **options)

    @contextlib.contextmanager
    def network(self) -> Iterator[None]:
        """Create this thread's sockets and processes where pods and Services are reachable. Kubeconfigs work there too."""
        with Path(OWN_NETWORK).open("rb") as home, Path(f"/proc/{self.machines[CONTROL_PLANE]}/ns/net").open("rb") as there:
            enter_namespace(there.fileno(), CLONE_NEWNET)
            try:
                yield
            finally:
                enter_namespace(home.fileno(), CLONE_NEWNET)

    def connect(self, address: str, port: int, *, timeout: float | None = 5) -> socket.socket:
        """Open a TCP connection directly to the IP address of a pod or Service."""
        with self.network():
            return socket.create_connection((address, port), timeout)

    def add_image(
        self, name: str, *, programs: Sequence[str] = (), files: Files | None = None, command: Sequence[str] = ("sh",)
    ) -> str:
        """Build an image such as ``localhost/NAME:1`` on top of busybox, load it on every node, and return its name.

        An image with that name is built only once, so the name must determine the content.
        """
        if (loaded := self.folder / f"{name.replace('/', '-')}.loaded").exists():
            return name
        archive = image_archive(name, programs=programs, files=files or {}, command=command)
        load = ("ctr", "--namespace=k8s.io", "images", "import", "-")
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: self.run_on(node, *load, stdin=archive), ZONES))
        loaded.touch()
        return name

    def daemon_pid(self, machine: str, program: str) -> int:
        """Return the host's pid of a daemon, such as a node's kubelet."""
        return int(output_of("pgrep", "--parent", self.machines[machine], "--exact", program[:15]))  # the kernel cuts names

    def wait_for_nodes(self) -> None:
        """Wait until every node is ready and has no taints."""

        def usable() -> bool:
            nodes = self.request("GET", "/api/v1/nodes")["items"]
            return sum(_is_ready(node) and not node["spec"].get("taints") for node in nodes) == len(ZONES)

        eventually(usable, what="all nodes are ready and have no taints")


def _is_ready(resource: dict) -> bool:
    return any((one["type"], one["status"]) == ("Ready", "True") for one in resource["status"].get("conditions", ()))


@dataclass(frozen=True)
class Namespace:
    """A Kubernetes namespace. ``kubeconfig`` is the administrator's, with this namespace as the default."""

    cluster: Cluster
    name: str
    kubeconfig: Path
    _cluster_wide: list[str] = field(default_factory=list)

    def kubectl(self, *words: object, **options) -> str:
        return self.cluster.kubectl(f"--namespace={self.name}", *words, **options)

    def apply(self, manifests: str | dict | Sequence[dict]) -> None:
        """Apply YAML text, an object or a list of objects."""
        if isinstance(manifests, str):
            manifests = list(filter(None, yaml.safe_load_all(manifests)))
        for manifest in [manifests] if isinstance(manifests, dict) else manifests:
            version, kind, metadata = manifest["apiVersion"], manifest["kind"], manifest["metadata"]
            scope = "" if kind.startswith(_CLUSTER_WIDE) else f"/namespaces/{metadata.get('namespace', self.name)}"
            plural = f"{kind.lower()}s".replace("policys", "policies")
            path = f"/{'apis' if '/' in version else 'api'}/{version}{scope}/{plural}/{metadata['name']}"
            self.cluster.request("PATCH", f"{path}?fieldManager=test&force=true", manifest)
            if not scope:
                self._cluster_wide.append(path)

    def clear(self) -> None:
        """Delete everything that uses CPU time. Deleting the namespace would make its controller list every type."""
        own = f"namespaces/{self.name}"
        for path in (*(f"/{collection.format(own)}" for collection in _RUNNING), *self._cluster_wide):
            with contextlib.suppress(AssertionError):  # it is already gone
                self.cluster.request("DELETE", path)
        self.cluster.request("DELETE", f"/api/v1/{own}/pods", {"gracePeriodSeconds": 1})

    def get(self, kind: str, name: str = "") -> dict:
        """Return an object, or without a name the list, which has ``items``."""
        if kind in {"pod", "pods"}:  # tests poll pods, and kubectl is slow to start
            return self.cluster.request("GET", f"/api/v1/namespaces/{self.name}/pods/{name}".rstrip("/"))
        return json.loads(self.kubectl("get", f"{kind}/{name}".rstrip("/"), "--output=json"))

    def wait_ready(self, workload: str, *, within: float = 180) -> None:
        """Wait for ``pod/NAME``, or for all replicas of ``statefulset/NAME`` or ``deployment/NAME``."""
        kind, name = workload.split("/")

        def ready() -> bool:
            if kind == "pod":
                return _is_ready(self.get(kind, name))
            found = self.cluster.request("GET", f"/apis/apps/v1/namespaces/{self.name}/{kind}s/{name}")
            counts = {found["status"].get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            return found["status"].get("observedGeneration") == found["metadata"]["generation"] and counts == {
                found["spec"]["replicas"]
            }

        eventually(ready, within=within, what=lambda: f"{workload} is ready\n{self.kubectl('get', 'pods,events')}")

    def kubeconfig_for(self, service_account: str) -> Path:
        """Write a kubeconfig with only the rights of an existing service account."""
        account = f"/api/v1/namespaces/{self.name}/serviceaccounts/{service_account}"
        token = self.cluster.request("POST", f"{account}/token", {"spec": {"expirationSeconds": 86400}})["status"]["token"]
        path = self.kubeconfig.with_name(f"{self.name}-{service_account}.kubeconfig")
        return self.cluster.write_kubeconfig(path, namespace=self.name, token=token)

    def addresses(self, pod: str) -> list[str]:
        """Return a pod's IPv4 and IPv6 address, in that order."""
        return [entry["ip"] for entry in self.get("pod", pod)["status"]["podIPs"]]

    def pod_cgroup(self, pod: str) -> Cgroup:
        found = self.get("pod", pod)
        quality = found["status"]["qosClass"].lower().replace("guaranteed", "")
        return Cgroup(
            Path(f"{self.cluster.name}-{found['spec']['nodeName']}", "kubepods", quality, f"pod{found['metadata']['uid']}")
        )

    def container_cgroup(self, pod: str, container: str = "") -> Cgroup:
        """Return the cgroup of a container (by default the first) that the kubelet last reported. A restart replaces it."""
        found = self.get("pod", pod)
        lists = ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses")
        ids = {status["name"]: status.get("containerID") for key in lists for status in found["status"].get(key, ())}
        started = ids.get(container or found["spec"]["containers"][0]["name"])
        assert started, f"the container has not started in {pod}: {ids}"
        return Cgroup(self.pod_cgroup(pod).path / started.removeprefix("containerd://"))

    def in_pod_network(self, pod: str, *words: object, **options) -> str:
        """Run one of the host's programs, such as nft or tc, in a pod's network namespace."""
        pids = self.pod_cgroup(pod).pids()
        assert pids, f"{pod} has no processes"
        # The oldest process belongs to the sandbox, which outlives the containers.
        sandbox = output_of("ps", "--sort=start_time", "-o", "pid=", *pids).split()[0]
        return output_of("nsenter", f"--target={sandbox}", "--net", *words, **options)
