"""A real Docker Engine for the tests, in its own network namespace, with images built from local programs."""

import contextlib
import json
import os
import shutil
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
            pytest.skip(f"needs root and {', '.join(cls.programs)}; .ci/run installs them")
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
        with (self.folder / "log").open("ab") as log:
            words = [*self.inside, "dockerd", f"--host={self.variables['DOCKER_HOST']}", *options]
            self._daemon = subprocess.Popen(words, stdout=log, stderr=log)
        wait_for(self._answers, within=300, what="the Engine answers")

    def _answers(self) -> bool:
        assert self._daemon.poll() is None, (self.folder / "log").read_text()[-2000:]
        with contextlib.suppress(AssertionError):
            return (self.folder / "docker.sock").exists() and bool(self.docker("version"))
        return False

    def stop(self) -> None:
        if self._daemon is not None:
            self._daemon.terminate()
            self._daemon.wait(120)
            self._daemon = None

    def end(self) -> None:
        self.stop()
        self.holder.communicate()
        shutil.rmtree(self.folder)

    def docker(self, *words: object) -> str:
        others = {name: text for name, text in os.environ.items() if not name.startswith("DOCKER_")}
        return run_checked("docker", *words, env=others | self.variables)

    def make_images(self) -> None:
        """Build the helper image with its own build script, and bare busybox and etcd images."""
        run_checked("sh", HELPER_BUILD_CONTEXT / "gather.sh", self.folder / "root")
        self._import(HELPER_IMAGE)
        self.image_of("busybox")
        self.image_of("etcd")

    def image_of(self, program: str) -> None:
        """Build the image ``local/PROGRAM`` from the program and its libraries."""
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
        (found,) = self.docker("ps", "-aq", f"--filter=label=com.docker.compose.service={service}").split()
        return found

    def shell(self, container: str, script: str) -> str:
        return self.docker("exec", container, "busybox", "sh", "-c", script).strip()

    def inspect(self, container: str) -> dict:
        return json.loads(self.docker("inspect", container))[0]

    def things(self) -> list[str]:
        """List all containers, networks, volumes and network rules, without using the tool under test."""
        found = self.docker("ps", "--all", "--format={{.Names}} {{.State}}").splitlines()
        found += set(self.docker("network", "ls", "--format={{.Name}}").split()) - {"bridge", "host", "none"}
        return sorted([*found, *self.docker("volume", "ls", "--quiet").split(), *self.rules(), *self.firewalls()])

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
        if self._daemon is None:
            self.start()
        if containers := self.docker("ps", "--all", "--quiet").split():
            self.docker("rm", "--force", "--volumes", *containers)
        self.docker("network", "prune", "--force")
        for table in self.firewalls():
            run_checked(*self.inside, "nft", f"delete {table}")
        if volumes := self.docker("volume", "ls", "--quiet").split():
            self.docker("volume", "rm", *volumes)
