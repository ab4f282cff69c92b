"""A real Docker Engine for the tests, in its own network namespace, with images built from local programs."""

import contextlib
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.compose.firewall import TABLE_PREFIX
from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_BUILD_CONTEXT
from meshkit_chaos.environments.kinds.process.specs import find_binary
from meshkit_chaos.environments.network.isolated.namespaces import CLONE_NEWNET, OWN_NETWORK, enter_namespace
from meshkit_chaos.scenario.environment_kinds.compose.settings import HELPER_IMAGE
from tests.support.lab.lab_runs import wait_for

_SERVICE_LABEL = "com.docker.compose.service"
# A private /run hides the machine's Engine and containerd. `cat` holds the namespaces while the Engine restarts.
_HOLDER = "ip link set lo up && mount -t tmpfs none /run && mount --make-rshared / && echo ready && exec cat"


@contextlib.contextmanager
def in_network_of(pid: int) -> Iterator[None]:
    """Create this thread's sockets and processes in the network namespace of ``pid`` while the context is active."""
    with Path(OWN_NETWORK).open("rb") as home, Path(f"/proc/{pid}/ns/net").open("rb") as there:
        enter_namespace(there.fileno(), CLONE_NEWNET)
        try:
            yield
        finally:
            enter_namespace(home.fileno(), CLONE_NEWNET)


def find_program(name: str) -> str | None:
    return shutil.which(name, path=Path(sys.executable).parent) or shutil.which(name)


def run_checked(*words: object, **options) -> str:
    """Run a command, assert that it succeeds and return its stdout."""
    done = subprocess.run([*map(str, words)], capture_output=True, text=True, check=False, timeout=300, **options)
    assert done.returncode == 0, f"{words}: {done.stderr}"
    return done.stdout


class PrivateEngine:
    """A Docker Engine in its own namespaces. ``folder`` must have a short path, because it holds sockets."""

    programs = ("dockerd", "docker-compose", "nft", "tc", "busybox")
    container_namespaces = "{folder}/exec/netns"

    @classmethod
    @contextlib.contextmanager
    def started(cls) -> Iterator[PrivateEngine]:
        """Run an Engine with the basic images during the block, or skip the test."""
        if os.getuid() or not all(map(find_program, cls.programs)):
            pytest.skip(f"needs root and {', '.join(cls.programs)}; .ci/install installs them")
        engine = cls(Path(tempfile.mkdtemp(prefix="engine-", dir=os.environ.get("MESHKIT_CHAOS_ENGINE_IN"))))
        try:
            engine.start()
            engine.make_images()
            yield engine
        finally:
            engine.end()

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.variables = {
            "DOCKER_HOST": f"unix://{folder}/docker.sock",
            "DOCKER_CONFIG": str(folder / "client"),
            "ETCD_IMAGE": "local/etcd",
        }
        self.holder = subprocess.Popen(
            ["unshare", "--net", "--mount", "sh", "-c", _HOLDER], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        assert self.holder.stdout.readline() == b"ready\n"
        self.inside = ("nsenter", f"--target={self.holder.pid}", "--net", "--mount")
        (folder / "daemon.json").write_text('{"shutdown-timeout": 1}')
        self._daemon: subprocess.Popen[bytes] | None = None

    def start(self, *options: str) -> None:
        places = {"config-file": "daemon.json", "data-root": "data", "exec-root": "exec", "pidfile": "pid"}
        options += tuple(f"--{option}={self.folder / name}" for option, name in places.items())
        self._start_daemon(["dockerd", f"--host={self.variables['DOCKER_HOST']}", *options], {"GOGC": "400"})

    def _start_daemon(self, words: list, variables: dict) -> None:
        """Start a daemon that ends with this process. In a session of its own, it gets its own share of a busy CPU."""
        with (self.folder / "log").open("ab") as log:
            command = [*self.inside, "setpriv", "--pdeathsig=TERM", *words]
            self._daemon = subprocess.Popen(command, stdout=log, stderr=log, env=os.environ | variables, start_new_session=True)
        wait_for(self._answers, within=300, what="the Engine answers")

    def _answers(self) -> bool:
        assert self._daemon.poll() is None, (self.folder / "log").read_text()[-2000:]
        with contextlib.suppress(AssertionError, OSError):
            return bool(self.get("/version"))
        return False

    @property
    def is_running(self) -> bool:
        return self._daemon is not None

    def get(self, path: str) -> dict | list:
        """Return a response of the Engine's API. For polling, this is much cheaper than the ``docker`` command."""
        with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.connect(str(self.folder / "docker.sock"))
            connection.request("GET", path)
            with connection.getresponse() as response:
                assert response.status == 200, f"{path}: {response.read()}"
                return json.load(response)

    def stop(self) -> None:
        if self._daemon is not None:
            self._daemon.terminate()
            self._daemon.wait(120)
            self._daemon = None

    def end(self) -> None:
        self.stop()
        for process in Path("/proc").glob("[0-9]*"):  # containerd sometimes leaves the shim of a short-lived container
            with contextlib.suppress(OSError):
                if f"\0{self.folder}/exec/containerd/".encode() in (process / "cmdline").read_bytes():
                    os.kill(int(process.name), signal.SIGKILL)
        self.holder.communicate()
        shutil.rmtree(self.folder)

    def docker(self, *words: object) -> str:
        others = {name: text for name, text in os.environ.items() if not name.startswith("DOCKER_")}
        return run_checked("docker", *words, env=others | self.variables)

    def make_images(self) -> None:
        """Build the helper image with its own build script, and a bare busybox image."""
        run_checked("sh", HELPER_BUILD_CONTEXT / "gather.sh", self.folder / "root")
        self._import(HELPER_IMAGE)
        self.image_of("busybox")

    def image_of(self, program: str) -> None:
        """Build the image ``local/PROGRAM`` from the program and its libraries, unless it exists."""
        if self.docker("images", "--quiet", f"local/{program}"):
            return
        root, path = self.folder / "root", find_binary(program)
        (root / "bin").mkdir(parents=True)
        shutil.copy(path, root / "bin")
        for word in subprocess.run(["ldd", path], capture_output=True, text=True, check=False).stdout.split():
            if word.startswith("/"):
                run_checked("cp", "--parents", "--dereference", word, root)
        self._import(f"local/{program}")

    def _import(self, image: str) -> None:
        run_checked("tar", "-C", self.folder / "root", "-cf", self.folder / "root.tar", ".")
        self.docker("import", self.folder / "root.tar", image)
        shutil.rmtree(self.folder / "root")

    def container(self, service: str) -> str:
        """Return the short id of a service's only container."""
        (found,) = (one for one in self.get("/containers/json?all=1") if one["Labels"].get(_SERVICE_LABEL) == service)
        return found["Id"][:12]

    def shell(self, container: str, script: str) -> str:
        return self.docker("exec", container, "busybox", "sh", "-c", script).strip()

    def inspect(self, container: str) -> dict:
        return self.get(f"/containers/{container}/json")

    def things(self) -> list[str]:
        """List all containers, networks, volumes and network rules, without using the tool under test."""
        found = [f"{container['Names'][0]} {container['State']}" for container in self.get("/containers/json?all=1")]
        found += {network["Name"] for network in self.get("/networks")} - {"bridge", "host", "none"}
        found += (volume["Name"] for volume in self.get("/volumes")["Volumes"] or ())
        return sorted([*found, *self.rules(), *self.firewalls()])

    def firewalls(self) -> list[str]:
        """List the nftables tables that block the outbound connections of projects."""
        return [line for line in run_checked(*self.inside, "nft", "list tables inet").splitlines() if TABLE_PREFIX in line]

    def rules(self) -> list[str]:
        """List the qdiscs and nftables tables of faults, in the Engine's and its containers' namespaces."""
        namespaces = self.container_namespaces.format(folder=self.folder)
        each = f"for n in /proc/self/ns/net {namespaces}/*; do nsenter --net=$n sh -c 'tc qdisc; nft list tables inet'"
        lines = run_checked(*self.inside, "sh", "-c", f"{each}; done; true").splitlines()
        return [line for line in lines if "noqueue" not in line and TABLE_PREFIX not in line]

    def clear(self) -> None:
        """Remove all containers, networks and volumes, so that a failed test cannot disturb others."""
        if containers := self.docker("ps", "--all", "--quiet").split():
            self.docker("rm", "--force", "--volumes", *containers)
        self.docker("network", "prune", "--force")
        for table in self.firewalls():
            run_checked(*self.inside, "nft", f"delete {table}")
        if volumes := self.docker("volume", "ls", "--quiet").split():
            self.docker("volume", "rm", *volumes)
