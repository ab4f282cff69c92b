"""Run a real three-node Kubernetes cluster until SIGTERM or Ctrl-C, then remove the cluster and its folder.

Each node and the control plane is a set of unnamed Linux namespaces, with no route outside. This process, the keeper, relays a
port on 127.0.0.1 to the API server and provisions volumes. Set MESHKIT_CHAOS_TEST_CLUSTER to the folder to run tests on it.
"""

import argparse
import contextlib
import http.client
import json
import os
import secrets
import select
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from meshkit_chaos.environments.commands.processes import pidfd_open
from tests.support.environments.cluster.cluster_access import (
    CGROUPS,
    CONTROL_PLANE,
    ZONES,
    Cluster,
    kubernetes_program,
    output_of,
)
from tests.support.environments.cluster.cluster_images import SYSTEM_PYTHON
from tests.support.environments.cluster.cluster_startup import CNI_PLUGINS, start_cluster
from tests.support.environments.polling import eventually
from tests.support.paths import ROOT

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_STORAGE_CLASS = "local"
# `cat` is a machine's init process. It exits when the keeper's pipe closes, even after SIGKILL, and the kernel then ends the
# machine's processes, mounts and interfaces. Ignoring SIGCHLD reaps orphans.
_INIT = "mount -t tmpfs none /run && echo ready && exec env --ignore-signal=CHLD cat"


def missing_requirements() -> list[str]:
    """List what this machine lacks to run a cluster."""
    conda = ("kubectl", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "etcd", "coredns")
    debian = ("containerd", "ctr", "runc", "nft", "ip", "tc", "busybox", "openssl", "pgrep", "redis-server", "redis-sentinel")
    present = {
        "root": os.getuid() == 0,
        "cgroup v1": (CGROUPS / "memory").is_dir(),
        "IPv6": Path("/proc/net/if_inet6").exists(),
    }
    present |= {name: shutil.which(name) for name in ("kubelet", *debian, SYSTEM_PYTHON, f"{CNI_PLUGINS}/bridge")}
    present |= {f"{name} beside kubelet": kubernetes_program(name).exists() for name in conda}
    return [name for name, found in present.items() if not found]


def start_keeper(folder: Path, *, owner: int) -> Cluster:
    """Start a cluster that lasts until the process ``owner`` ends. The keeper's errors go to FOLDER.log."""
    log = folder.with_suffix(".log")
    words = ["setsid", "--fork", sys.executable, "-m", __name__, folder, f"--owner={owner}"]
    with (
        log.open("wb") as errors,
        subprocess.Popen(words, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors) as keeper,
    ):
        assert keeper.stdout.readline(), f"the cluster did not start:\n{log.read_text()}"
    return Cluster.attach(folder)


def _in_background(function: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def _relay(cluster: Cluster, client: socket.socket) -> None:
    with client, contextlib.suppress(OSError), cluster.connect("127.0.0.1", cluster.port, timeout=None) as server:
        requests = _in_background(_copy, client, server)
        _copy(server, client)
        requests.join()


def _accept_clients(cluster: Cluster, listener: socket.socket) -> None:
    while listener.fileno() >= 0:
        with contextlib.suppress(OSError):
            _in_background(_relay, cluster, listener.accept()[0])


def _update_volume(cluster: Cluster, claim: dict, *, deleted: bool) -> None:
    """Create or delete the volume of a claim: a directory that all nodes share."""
    name = f"pvc-{claim['metadata']['uid']}"
    directory = cluster.folder / "volumes" / name
    if deleted:
        shutil.rmtree(directory, ignore_errors=True)
        cluster.request("DELETE", f"/api/v1/persistentvolumes/{name}")
    elif not claim["spec"].get("volumeName"):
        directory.mkdir(exist_ok=True)
        directory.chmod(0o777)
        spec = {
            "accessModes": claim["spec"]["accessModes"],
            "capacity": claim["spec"]["resources"]["requests"],
            "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
            "hostPath": {"path": str(directory)},
            "storageClassName": _STORAGE_CLASS,
        }
        cluster.request("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": spec})


def _provision_volumes(cluster: Cluster) -> None:
    # Each new watch repeats the existing claims, which retries any that failed.
    watch = "/api/v1/persistentvolumeclaims?watch=true&resourceVersion=0&timeoutSeconds=60"
    while True:
        with (
            contextlib.suppress(AssertionError, OSError, ValueError, http.client.HTTPException),
            cluster.response("GET", watch) as events,
        ):
            for event in map(json.loads, events):
                if event["object"].get("spec", {}).get("storageClassName") == _STORAGE_CLASS:
                    with contextlib.suppress(AssertionError):  # an earlier event has created the volume
                        _update_volume(cluster, event["object"], deleted=event["type"] == "DELETED")
        time.sleep(0.2)


def _start_storage(cluster: Cluster) -> None:
    metadata = {"name": _STORAGE_CLASS, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    cluster.request("POST", "/apis/storage.k8s.io/v1/storageclasses", {"metadata": metadata, "provisioner": "test/keeper"})
    (cluster.folder / "volumes").mkdir()
    _in_background(_provision_volumes, cluster)


@contextlib.contextmanager
def _machine() -> Iterator[int]:
    """Create the namespaces of a machine, and yield the host's pid of its init process."""
    words = ["unshare", "--net", "--uts", "--ipc", "--pid", "--mount-proc", "--kill-child", "sh", "-c", _INIT]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as holder:
        assert holder.stdout.readline() == b"ready\n"
        yield int(output_of("pgrep", "--parent", holder.pid))


def _thaw(name: str) -> None:
    """Thaw the cluster's cgroups, because a frozen process cannot be killed."""
    for node in ZONES:
        for directory, _, _ in os.walk(CGROUPS / "freezer" / f"{name}-{node}"):
            with contextlib.suppress(OSError):
                Path(directory, "freezer.state").write_text("THAWED")


def _remove_cgroups(name: str) -> bool:
    for root in CGROUPS.glob(f"*/{name}-*"):
        for directory, _, _ in os.walk(root, topdown=False):
            Path(directory).rmdir()
    return True


def _ignore_stop_signals() -> None:
    for number in _STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)


@contextlib.contextmanager
def _running_cluster(folder: Path) -> Iterator[Cluster]:
    name = f"meshkit-cluster-{secrets.token_hex(4)}"
    with contextlib.ExitStack() as stack:
        folder.mkdir(parents=True, exist_ok=True)
        stack.callback(shutil.rmtree, folder)
        folder.chmod(0o700)
        stack.callback(eventually, lambda: _remove_cgroups(name), what="the cgroups are removed")
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        machines = {machine: stack.enter_context(_machine()) for machine in (CONTROL_PLANE, *ZONES)}
        stack.callback(_thaw, name)
        stack.callback(_ignore_stop_signals)
        fields = {"name": name, "port": listener.getsockname()[1], "machines": machines}
        cluster = Cluster(folder, **fields)
        _in_background(_accept_clients, cluster, listener)
        try:
            start_cluster(cluster)
        except AssertionError as error:
            for log in sorted(folder.glob("*.log")):
                error.add_note(f"--- {log.name}\n{log.read_text()[-1000:]}")
            raise
        _start_storage(cluster)
        (folder / "cluster.json").write_text(json.dumps(fields))
        yield cluster


def _stop_after(pidfd: int) -> None:
    select.select([pidfd], [], [])
    os.kill(os.getpid(), signal.SIGTERM)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="a new or empty directory for the cluster's state and logs")
    parser.add_argument("--owner", type=int, metavar="PID", help="also stop when this process ends")
    arguments = parser.parse_args()
    if missing := missing_requirements():
        parser.error(f"needs {', '.join(missing)}; .ci/install installs the programs")
    if any(arguments.folder.glob("*")):
        parser.error(f"{arguments.folder} is not empty")
    for number in _STOP_SIGNALS:
        signal.signal(number, lambda *_: sys.exit())
    if arguments.owner:
        _in_background(_stop_after, pidfd_open(arguments.owner))
    with _running_cluster(arguments.folder.resolve()) as cluster:
        variables = [f"KUBECONFIG={cluster.kubeconfig}", f"MESHKIT_CHAOS_TEST_CLUSTER={cluster.folder}"]
        sys.stdout.write(f"export {shlex.join(variables)}\n")
        sys.stdout.flush()
        while True:
            time.sleep(1)


if __name__ == "__main__":
    main()
