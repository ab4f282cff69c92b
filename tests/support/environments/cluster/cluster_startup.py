"""Configuration and start of the test cluster's network, control plane and nodes."""

import json
from pathlib import Path

from tests.support.environments.cluster.cluster_access import (
    CGROUPS,
    CONTROL_PLANE,
    ZONES,
    Cluster,
    kubernetes_program,
    output_of,
)
from tests.support.environments.cluster.cluster_images import SANDBOX_IMAGE, standard_images
from tests.support.environments.polling import eventually

CNI_PLUGINS = "/usr/lib/cni"
_CONTROL_ADDRESSES = ("10.77.0.1", "fd00:77::1")
_SERVICE_RANGES = ("10.96.0.0/16", "fd00:96::/112")
_GO_SETTINGS = "GOGC=400 GOMAXPROCS=1"
"""Otherwise the daemons spend much of their CPU time on collecting garbage and on waking idle threads."""
_CONTROLLERS = (
    "clusterrole-aggregation", "deployment", "disruption", "endpointslice", "garbage-collector", "namespace", "node-lifecycle",
    "persistentvolume-binder", "persistentvolume-protection", "persistentvolumeclaim-protection", "replicaset", "resourcequota",
    "root-ca-certificate-publisher", "serviceaccount", "statefulset", "taint-eviction",
)  # fmt: skip
_KUBELET_SYSCTLS = {
    "kernel/keys/root_maxbytes": 25_000_000,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
}
"""Machine-wide settings that the kubelet changes unless it reads these values. Nodes see plain files in their place."""


def start_cluster(cluster: Cluster) -> None:
    """Turn the cluster's empty machines into a Kubernetes cluster that is ready for pods."""
    _connect_machines(cluster)
    _write_credentials(cluster)
    _start_api_server(cluster)
    for node in ZONES:
        _isolate_node(cluster, node)
        _start_containerd(cluster, node)
    for node in ZONES:
        cluster.run_on(node, "ctr", "--connect-timeout=120s", "version")
    for name, content in standard_images().items():
        cluster.add_image(name, **content)
    eventually(lambda: cluster.kubectl("get", "--raw=/readyz"), what="the API server is ready")
    _start_controllers(cluster)
    for node in ZONES:
        _start_kubelet(cluster, node)
        _start_proxy(cluster, node)
    cluster.wait_for_nodes()


def _addresses(machine: str) -> tuple[str, str]:
    return _CONTROL_ADDRESSES if machine == CONTROL_PLANE else (f"10.77.0.1{machine[1]}", f"fd00:77::1{machine[1]}")


def _pod_ranges(node: str) -> tuple[str, str]:
    return f"10.244.{node[1]}.0/24", f"fd00:244:0:{node[1]}::/64"


def _write(path: Path, content: str | dict) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content))
    return path


def _daemon(cluster: Cluster, machine: str, program: str | Path, *options: str) -> None:
    """Start a program in the cluster's folder, as a child of the machine's init process."""
    script = f'cd "$0" && exec setsid --fork env -i PATH="$PATH" {_GO_SETTINGS} "$@" >{machine}-{Path(program).name}.log 2>&1'
    cluster.run_on(machine, "sh", "-c", script, cluster.folder, program, *options)


def _connect_machines(cluster: Cluster) -> None:
    """Join the nodes to a bridge on the control plane. No interface leads to the host."""
    links = ["link add eth0 address 02:00:00:00:00:01 type bridge mcast_snooping 0"]
    for node in ZONES:
        links += [f"link add {node} type veth peer name eth0 netns {cluster.machines[node]}", f"link set {node} master eth0 up"]
    for machine in cluster.machines:  # these settings belong to the network namespace
        forwarding = [f"net.{family}.conf.all.forwarding={int(machine in ZONES)}" for family in ("ipv4", "ipv6")]
        cluster.run_on(machine, "sysctl", "net.ipv6.conf.default.accept_dad=0", *forwarding)
    with cluster.network():
        output_of("ip", "-batch", "-", stdin="\n".join(links))
    for machine in cluster.machines:
        routes = {_pod_ranges(node): node for node in ZONES if node != machine}
        routes |= {("0.0.0.0/0", "::/0"): CONTROL_PLANE} if machine in ZONES else {_SERVICE_RANGES: "n1"}
        commands = ["link set lo up", "link set eth0 up"]
        for family, prefix in enumerate((24, 64)):
            commands.append(f"address add {_addresses(machine)[family]}/{prefix} dev eth0")
            commands += [f"route add {ranges[family]} via {_addresses(via)[family]}" for ranges, via in routes.items()]
        cluster.run_on(machine, "ip", "-batch", "-", stdin="\n".join(commands))


def _write_credentials(cluster: Cluster) -> None:
    folder = cluster.folder
    leaf = ("-CA", folder / "ca.crt", "-CAkey", folder / "ca.key", "-addext", "basicConstraints=CA:FALSE")
    names = f"IP:127.0.0.1,IP:{_CONTROL_ADDRESSES[0]},IP:10.96.0.1,DNS:kubernetes.default.svc"
    for name, options in {
        "ca": ("/CN=ca", "-addext", "keyUsage=keyCertSign"),
        "api": ("/CN=api", *leaf, "-addext", f"subjectAltName={names}"),
        "admin": ("/O=system:masters/CN=admin", *leaf),
        "accounts": ("/CN=accounts",),
    }.items():
        key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", folder / f"{name}.key")
        output_of("openssl", "req", "-x509", *key, "-out", folder / f"{name}.crt", "-subj", *options)
    cluster.write_kubeconfig(cluster.kubeconfig)
    cluster.write_kubeconfig(folder / "internal.kubeconfig", server=f"https://{_CONTROL_ADDRESSES[0]}:{cluster.port}")


def _start_api_server(cluster: Cluster) -> None:
    # The API server uses the relay's port number, so that one kubeconfig works inside and outside.
    cluster.run_on(CONTROL_PLANE, "sysctl", f"net.ipv4.ip_local_reserved_ports={cluster.port}")
    quiet = ("--unsafe-no-fsync", "--heartbeat-interval=1000", "--election-timeout=5000", "--log-level=error")
    _daemon(cluster, CONTROL_PLANE, kubernetes_program("etcd"), "--data-dir=/run/etcd", *quiet)
    _daemon(
        cluster,
        CONTROL_PLANE,
        kubernetes_program("kube-apiserver"),
        "--etcd-servers=http://127.0.0.1:2379",
        f"--advertise-address={_CONTROL_ADDRESSES[0]}",
        f"--secure-port={cluster.port}",
        f"--service-cluster-ip-range={','.join(_SERVICE_RANGES)}",
        "--allow-privileged",
        "--authorization-mode=RBAC",
        "--enable-priority-and-fairness=false",
        "--feature-gates=SizeBasedListCostEstimate=false",
        "--client-ca-file=ca.crt",
        "--tls-cert-file=api.crt",
        "--tls-private-key-file=api.key",
        "--service-account-issuer=https://kubernetes.default.svc",
        "--service-account-key-file=accounts.crt",
        "--service-account-signing-key-file=accounts.key",
        "--kubelet-client-certificate=admin.crt",
        "--kubelet-client-key=admin.key",
        "--kubelet-preferred-address-types=InternalIP",
    )


def _start_controllers(cluster: Cluster) -> None:
    shared = ("--kubeconfig=internal.kubeconfig", "--leader-elect=false", "--secure-port=0", "--kube-api-qps=200")
    files = ("--root-ca-file=ca.crt", "--service-account-private-key-file=accounts.key", "--flex-volume-plugin-dir=/run/flex")
    controllers = f"--controllers={','.join(f'{name}-controller' for name in _CONTROLLERS)}"
    _daemon(cluster, CONTROL_PLANE, kubernetes_program("kube-controller-manager"), *shared, *files, controllers)
    _daemon(cluster, CONTROL_PLANE, kubernetes_program("kube-scheduler"), *shared)
    zones = "kubernetes cluster.local in-addr.arpa ip6.arpa {\nkubeconfig internal.kubeconfig test\nttl 1\n}"
    _write(cluster.folder / "Corefile", f". {{\n{zones}\n}}\n")
    _daemon(cluster, CONTROL_PLANE, kubernetes_program("coredns"))


def _isolate_node(cluster: Cluster, node: str) -> None:
    """Give a node its own host name, state directories and cgroups."""
    folder = cluster.folder / node
    mounts = {f"/proc/sys/{name}": _write(folder / name, str(value)) for name, value in _KUBELET_SYSCTLS.items()}
    mounts["/etc/resolv.conf"] = _write(folder / "resolv.conf", f"nameserver {_CONTROL_ADDRESSES[0]}\n")
    for name in ("lib", "log"):
        (folder / name).mkdir()
        mounts[f"/var/{name}"] = folder / name
    for target, source in mounts.items():
        cluster.run_on(node, "mount", "--bind", source, target)
    cluster.run_on(node, "mount", "--make-rshared", "/")
    cluster.run_on(node, "hostname", node)
    for hierarchy in CGROUPS.iterdir():
        (hierarchy / f"{cluster.name}-{node}").mkdir(exist_ok=True)
    for name in ("cpuset.cpus", "cpuset.mems"):
        (CGROUPS / "cpuset" / f"{cluster.name}-{node}" / name).write_text((CGROUPS / "cpuset" / name).read_text())


def _start_containerd(cluster: Cluster, node: str) -> None:
    folder = cluster.folder / node
    ranges = [[{"subnet": subnet}] for subnet in _pod_ranges(node)]
    ipam = {"type": "host-local", "ranges": ranges, "routes": [{"dst": "0.0.0.0/0"}, {"dst": "::/0"}]}
    bridge = {"type": "bridge", "isGateway": True, "hairpinMode": True, "ipam": ipam}
    _write(folder / "cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})
    # Without a fixed MAC address, the bridge would change its address when pods come and go.
    cluster.run_on(
        node, "ip", "link", "add", "cni0", "address", f"02:00:00:00:01:0{node[1]}", "type", "bridge", "mcast_snooping", 0
    )
    config = f"""
        version = 2
        disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{SANDBOX_IMAGE}"
        disable_apparmor = true
        restrict_oom_score_adj = true
        cni = {{bin_dir = "{CNI_PLUGINS}", conf_dir = "{folder}/cni"}}
    """
    _daemon(cluster, node, "containerd", f"--config={_write(folder / 'containerd.toml', config)}")


def _start_kubelet(cluster: Cluster, node: str) -> None:
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"x509": {"clientCAFile": f"{cluster.folder}/ca.crt"}},
        "cgroupRoot": f"/{cluster.name}-{node}",
        "clusterDNS": [_CONTROL_ADDRESSES[0]],
        "clusterDomain": "cluster.local",
        "evictionHard": {"nodefs.available": "100Mi"},
        "failSwapOn": False,
        "imageGCHighThresholdPercent": 100,  # a deleted image could not be pulled again
        "localStorageCapacityIsolation": False,
        "makeIPTablesUtilChains": False,
        "oomScoreAdj": 0,
        "resolvConf": "",
        "volumePluginDir": "/run/flex",
    }
    _daemon(
        cluster,
        node,
        kubernetes_program("kubelet"),
        f"--config={_write(cluster.folder / node / 'kubelet.json', config)}",
        "--kubeconfig=internal.kubeconfig",
        "--housekeeping-interval=1m",  # cAdvisor reads every cgroup of the machine
        f"--node-ip={','.join(_addresses(node))}",
        f"--node-labels=topology.kubernetes.io/zone={ZONES[node]}",
    )


def _start_proxy(cluster: Cluster, node: str) -> None:
    config = {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": "internal.kubeconfig"},
        "clusterCIDR": "10.244.0.0/16,fd00:244::/48",
        "conntrack": {"maxPerCore": 0, "tcpCloseWaitTimeout": "0s", "tcpEstablishedTimeout": "0s"},  # zero changes no sysctl
        "mode": "nftables",
        "oomScoreAdj": 0,
    }
    _daemon(cluster, node, kubernetes_program("kube-proxy"), f"--config={_write(cluster.folder / node / 'proxy.json', config)}")
