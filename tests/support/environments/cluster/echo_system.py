"""A small system on the test cluster, with its files for the tool, and measurements that do not use the tool."""

import asyncio
import contextlib
import itertools
import json
import os
import signal
import socket
from collections.abc import Iterator
from pathlib import Path

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest
from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from meshkit_chaos.environments.network.isolated.namespaces import CLONE_NEWNET, OWN_NETWORK, enter_namespace
from meshkit_chaos.plan import capabilities_of, make_plan
from meshkit_chaos.scenario.input_files import load_environment_file, load_scenarios_for
from meshkit_chaos.slo import Duration
from tests.support.environments.cluster.cluster_access import Namespace
from tests.support.environments.forked_command import ForkedCommand
from tests.support.environments.polling import eventually

HELPER = "localhost/helper:1"
RESTRICTED = {
    "runAsUser": 1000,
    "runAsNonRoot": True,
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}
REQUESTS = {"cpu": "20m", "memory": "32Mi"}
LIMITED = {"requests": REQUESTS, "limits": {"cpu": "1", "memory": "128Mi"}}
"""Not the default, because a memory limit makes most runs start a pod that measures the free memory."""
URL = "http://${member.host}:${member.port.http}/"
PORTS = [{"name": "http", "port": 80, "targetPort": "http"}, {"name": "udp", "port": 90, "targetPort": 9000, "protocol": "UDP"}]


def container(name: str = "main", **fields) -> dict:
    return {
        "name": name,
        "image": HELPER,
        "command": ["python3", "-S", "-c", Path(__file__).with_name("echo_member.py").read_text()],
        "ports": [{"name": "http", "containerPort": 8000}] if name == "main" else [],
        "resources": {"requests": REQUESTS},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    } | fields


def workload(*containers: dict, name: str = "echo", kind: str = "StatefulSet", replicas: int = 2, **pod) -> dict:
    pod = {"containers": containers or [container()], "volumes": [{"name": "data", "emptyDir": {}}]} | pod
    pod["automountServiceAccountToken"] = False
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}}
    spec["template"] = {"metadata": {"labels": {"app": name}}, "spec": pod}
    spec |= {"podManagementPolicy": "Parallel"} if kind == "StatefulSet" else {}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def service(name: str = "echo", *, pod: str = "") -> dict:
    """Return a dual-stack Service for all members or one ``pod``, whose ports differ from the pods'."""
    selector = {"statefulset.kubernetes.io/pod-name": pod} if pod else {"app": "echo"}
    spec = {"selector": selector, "ports": PORTS, "ipFamilyPolicy": "RequireDualStack"}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


def service_probe(url: str = "http://echo.${member.namespace}.svc/", **keys: str) -> dict:
    """Return scenario file keys that probe a Service. Its requests pass through four daemons, so they need generous times."""
    return {"indicators": {"up": {"probe": {"http": {"url": url}, "every": "1s", "timeout": "2s"} | keys}}}


def budget(unavailable: int) -> dict:
    spec = {"maxUnavailable": unavailable, "selector": {"matchLabels": {"app": "echo"}}}
    return {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "echo"}, "spec": spec}


def step(fault: str, hold: str = "2s", *, on: str = "echo-0", **parameters) -> dict:
    held = {} if "restart" in fault else {"hold": hold}
    return {"fault": fault, "target": {"names": [on]}, **held, **({"with": parameters} if parameters else {})}


def send(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


def grant_view(namespace: Namespace) -> Path:
    """Return a kubeconfig that can only read the namespace."""
    namespace.kubectl("create", "rolebinding", "viewer", "--clusterrole=view", f"--serviceaccount={namespace.name}:default")
    return namespace.kubeconfig_for("default")


class EchoSystem:
    """The system in one namespace. After ``describe``, the tool has only the rights that ``env rbac`` prints."""

    def __init__(self, namespace: Namespace, *manifests: dict, level: str = "") -> None:
        self.namespace, self.folder = namespace, namespace.kubeconfig.parent
        if level:
            namespace.kubectl("label", "namespace", namespace.name, f"pod-security.kubernetes.io/enforce={level}")
        self.manifests = manifests or (workload(),)
        self._accounts = (f"chaos-{number}" for number in itertools.count())
        namespace.apply(self.manifests)

    def describe(self, *steps: dict, scenario: dict | None = None, file: dict | None = None, **keys) -> EchoSystem:
        """Write an environment with ``keys`` and one scenario, apply their roles, and wait for the members."""
        workloads = [one for one in self.manifests if "replicas" in one["spec"]]
        environment = {"version": 1, "name": "echo", "kind": "kubernetes", "namespace": self.namespace.name}
        environment["members"] = {workloads[0]["kind"].lower(): "echo", "count": workloads[0]["spec"]["replicas"]}
        environment |= {"helper_image": HELPER, "ports": {"http": 8000, "udp": 9000}, "lever_timeout": "20s"}
        if not any(manifest["kind"] == "Service" for manifest in self.manifests):
            environment["reach"] = "direct"  # requests through the API server cost more CPU time, and are often late
        environment["ready"] = {"http": {"url": URL}, "within": "1m"}
        environment["accept_risks"] = ["data-loss", "pod-replacement", "unmeasured-memory", "unseen-outage"]
        trial = {"id": "trial", "title": "Trial", "steps": steps, "rollback": {"within": "90s"}, "timeout": "30m"}
        trial["steady_state"] = {"for": "2s", "within": "1m", "indicators": ["up"]}
        trial["objectives"] = [{"recover": "up", "within": "10s", "disturbance": "optional"}]
        up = {"probe": {"http": {"url": URL}, "every": "500ms", "timeout": "1s", "need": "all"}}
        scenarios = {
            "version": 1,
            "environment": "echo.yaml",
            "indicators": {"up": up},
            "scenarios": [trial | (scenario or {})],
        }
        for name, content in (("echo.yaml", environment | keys), ("chaos-scenarios.yaml", scenarios | (file or {}))):
            (self.folder / name).write_text(json.dumps({key: one for key, one in content.items() if one is not None}, indent=1))
        self.description = load_environment_file(self.folder / "echo.yaml")
        chosen = load_scenarios_for(self.folder / "chaos-scenarios.yaml", self.description).scenarios
        self.plan = make_plan(chosen[0], self.description, capabilities_of(self.description), seed=1)
        account = next(self._accounts)  # a change to the last account's policies would take a second to apply
        roles = DRIVER.build_permission_manifests(self.description, chosen, account=f"{self.namespace.name}:{account}")
        self.namespace.apply(roles)
        os.environ["KUBECONFIG"] = str(self.namespace.kubeconfig_for(account))  # the fixture restores it
        for one in workloads:
            self.namespace.wait_ready(f"{one['kind'].lower()}/{one['metadata']['name']}")
        return self

    @contextlib.contextmanager
    def claimed(self) -> Iterator[None]:
        """Claim the environment for the block, as a run does, and assert that nothing is left afterwards."""
        marker = ulid(SystemClock())
        request = EnvironmentRequest(
            description=self.description,
            folder=self.folder / marker,
            id="echo",
            marker=marker,
            variables={},
            may_run=frozenset(),
        )
        self.environment = DRIVER.open(DRIVER.register(request), request.folder)
        with self.namespace.cluster.network(), asyncio.Runner() as self.runner:
            try:
                self.runner.run(self.environment.claim(self.plan))
                yield
            finally:
                self.runner.run(self.environment.close())
        self.assert_nothing_left()

    def pull(self, *calls, lasting: str = "2m") -> None:
        self.runner.run(self.environment.pull_together(calls, lasting=Duration.parse(lasting)))

    def observe(self) -> dict:
        return self.runner.run(self.environment.observe())

    def start(self, *words: str, **variables: str) -> ForkedCommand:
        """Start the tool. Its output goes to a file, because the watchdog would keep a pipe open."""
        log = self.folder / "output"
        with self.namespace.cluster.network():
            return ForkedCommand(words, cwd=self.folder, env=os.environ | variables, stdout=log, stderr=log)

    def run(self, *words: str, **variables: str) -> int:
        return self.start(*words, **variables).wait()

    @property
    def output(self) -> str:
        return " ".join((self.folder / "output").read_text().split())

    def wait_for_event(self, name: str) -> None:
        """Wait until the journal of the run in ``out`` has an event."""
        journals = "out/runs/*/*/journal.jsonl"
        eventually(
            lambda: any(f'"{name}"' in one.read_text() for one in self.folder.glob(journals)),
            what=lambda: self.output,
            within=90,
        )

    def journal_pid(self, event: str) -> int:
        """Return the process id in an event of the run in ``out``."""
        (journal,) = self.folder.glob("out/runs/*/*/journal.jsonl")
        return next(json.loads(text)["event"]["pid"] for text in journal.read_text().splitlines() if f'"{event}"' in text)

    def expire_lease(self) -> None:
        """Spare the half minute for which a dead run still holds its namespace."""
        patch = '--patch={"spec": {"renewTime": "2000-01-01T00:00:00.000000Z"}}'
        self.namespace.kubectl("patch", "lease", "meshkit-chaos", "--type=merge", patch)

    def init(self, *options: str) -> None:
        """Run ``init`` with an account that can only read."""
        viewer = str(grant_view(self.namespace))
        assert self.run("init", *options, "--helper-image", HELPER, KUBECONFIG=viewer) == 0, self.output

    def events(self, pod: str) -> list[str]:
        """Return the starts and SIGTERMs that a member has logged."""
        return Path(f"/proc/{self.namespace.container_cgroup(pod).pids()[0]}/root/data/events").read_text().split()

    def socket_in(self, pod: str, address: str, kind: int = socket.SOCK_DGRAM) -> socket.socket:
        """Return a socket in a pod's network, of the family of ``address``."""
        pid = self.namespace.container_cgroup(pod).pids()[0]
        with Path(OWN_NETWORK).open("rb") as home, Path(f"/proc/{pid}/ns/net").open("rb") as there:
            enter_namespace(there.fileno(), CLONE_NEWNET)
            try:
                return socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
            finally:
                enter_namespace(home.fileno(), CLONE_NEWNET)

    def echoes(self, pod: str, address: str, port: int = 9000, *, packets: int = 5, data: bytes = b"x") -> int:
        """Send UDP packets from a pod, and return the number of responses."""
        received = 0
        with self.socket_in(pod, address) as client, contextlib.suppress(TimeoutError):
            client.settimeout(0.5)
            for _ in range(packets):
                client.sendto(data, (address, port))
            while received < packets and client.recv(2048):
                received += 1
        return received

    def find_leftovers(self) -> list[str]:
        """Describe everything in the API and on the nodes that differs from the manifests."""
        namespace = self.namespace
        leases = namespace.cluster.request("GET", f"/apis/coordination.k8s.io/v1/namespaces/{namespace.name}/leases")["items"]
        found = [f"the Lease with {one['metadata'].get('annotations')}" for one in leases]
        templates = {one["metadata"]["name"]: one["spec"]["template"] for one in self.manifests if "template" in one["spec"]}
        for pod in namespace.get("pods")["items"]:
            name, template = pod["metadata"]["name"], templates.get(pod["metadata"]["labels"].get("app"))
            if template is None or not all(one["ready"] for one in pod["status"].get("containerStatuses", [{"ready": False}])):
                found.append(f"pod {name}")
                continue
            for now, wanted in zip(pod["spec"]["containers"], template["spec"]["containers"], strict=True):
                found += [f"{name} has {now[key]}" for key in ("image", "resources") if now[key] != wanted[key]]
            limits = namespace.pod_cgroup(name).limits()
            found += [f"{name} has {limits}"] if (limits.cpu or 1) < 1 or (limits.memory or 2**27) < 2**27 else []
            found += [f"{name} is frozen"] if {"t", "T"} & {*namespace.pod_cgroup(name).states().values()} else []
            rules = namespace.in_pod_network(name, "sh", "-c", "nft list tables; tc qdisc show")
            found += [f"{name} has {rules}"] if "meshkit" in rules or "htb" in rules else []
        return found

    def assert_nothing_left(self) -> None:
        eventually(lambda: not self.find_leftovers(), what=lambda: str(self.find_leftovers()), within=30)
