"""The test cluster behaves like a real one, shows the truth on its nodes, and leaves nothing behind."""

import subprocess
from functools import partial
from pathlib import Path

from tests.support.environments.cluster.cluster_access import CGROUPS, Cluster, Limits, Namespace, eventually, process_status
from tests.support.environments.cluster.cluster_fixtures import skip_without_requirements
from tests.support.environments.cluster.private_cluster import start_keeper

WEB = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {topology.kubernetes.io/zone: z2}
      securityContext: {runAsUser: 1000}
      containers:
        - name: web
          image: localhost/helper:1
          command: [sh, -c, "echo hello >/data/index.html && exec python3 -m http.server -b :: -d /data"]
          readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 1}
          resources: {limits: {memory: 64Mi, cpu: 500m}, requests: {cpu: 10m}}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 8000}], ipFamilyPolicy: RequireDualStack}
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec: {nodeName: n1, containers: [{name: client, image: "localhost/busybox:1", command: [sleep, "600"]}]}
"""


def test_a_service_works_across_nodes(namespace: Namespace) -> None:
    """A non-root pod with a volume is reachable by name, IPv4 and IPv6, and its node shows its process and limits."""
    namespace.apply(WEB)
    namespace.wait_ready("statefulset/web")
    namespace.wait_ready("pod/client")
    ipv4, ipv6 = namespace.get("service", "web")["spec"]["clusterIPs"]
    client = partial(namespace.kubectl, "exec", "client", "--", "timeout", 5)
    for host in (ipv4, f"[{ipv6}]", "web"):
        assert eventually(partial(client, "wget", "-qO-", f"http://{host}:8000"), what=host, within=30) == "hello\n"
    assert {ipv4, ipv6} <= set(client("nslookup", f"web.{namespace.name}.svc.cluster.local").split())
    for address in (ipv4, ipv6, *namespace.addresses("web-0")):
        namespace.cluster.connect(address, 8000).close()

    container = namespace.container_cgroup("web-0")
    assert [process_status(pid)["Name"] for pid in container.states()] == ["python3"]
    assert container.limits() == namespace.pod_cgroup("web-0").limits() == Limits(memory=64 * 2**20, cpu=0.5)
    assert namespace.addresses("web-0")[1] in namespace.in_pod_network("web-0", "ip", "address")
    account = f"--kubeconfig={namespace.kubeconfig_for('default')}"
    assert namespace.kubectl(account, "auth", "can-i", "list", "pods", check=False) == "no\n"


def test_daemons_can_be_stalled(whole_cluster: Cluster, namespace: Namespace) -> None:
    """A kubelet and the API server do not respond while they are stalled, and respond again afterwards."""
    health = partial(namespace.kubectl, "get", "--raw=/api/v1/nodes/n2/proxy/healthz")
    for stalled in (whole_cluster.stalled_kubelet("n2"), whole_cluster.stalled_api_server()):
        with stalled:
            assert health("--request-timeout=1s", check=False) == ""
        assert health() == "ok"


def test_nothing_is_left_after_the_owner_is_killed(tmp_path: Path) -> None:
    """After SIGKILL of the cluster's owner, the keeper removes the processes, cgroups and files, even of a frozen pod."""
    skip_without_requirements()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as owner:
        cluster = start_keeper(tmp_path / "cluster", owner=owner.pid)
        namespace = Namespace(cluster, "default", cluster.kubeconfig)
        eventually(lambda: namespace.get("serviceaccount", "default"), what="the default service account exists")
        namespace.apply(WEB)
        namespace.wait_ready("pod/client")
        pod = namespace.pod_cgroup("client")
        pids = [*cluster.machines.values(), *pod.pids()]
        (CGROUPS / "freezer" / pod.path / "freezer.state").write_text("FROZEN")
        owner.kill()
    eventually(lambda: not cluster.folder.exists(), what="the folder is removed")
    assert not any(map(process_status, pids))
    assert not list(CGROUPS.glob(f"*/{cluster.name}*"))
