"""A real Podman behind its Docker-compatible socket, in its own network namespace."""

import shutil
from pathlib import Path

from tests.support.environments.compose.private_docker_engine import PrivateEngine, find_program, run_checked

# Podman would raise the resource limits, which a machine without CAP_SYS_RESOURCE forbids. The rest avoids systemd.
_CONFIGURATION = """
[containers]
default_ulimits = ["nofile=1024:4096", "nproc=4096:8192"]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
exit_command_delay = 5
lock_type = "file"
runtime = "runc"
conmon_path = ["{prefix}/bin/conmon"]
helper_binaries_dir = ["{prefix}/lib/podman", "/usr/lib/podman", "/usr/libexec/podman"]
[network]
firewall_driver = "iptables"
network_config_dir = "{folder}/networks"
"""
_STORAGE = '[storage]\ndriver = "overlay"\ngraphroot = "{folder}/data"\nrunroot = "/run/containers/storage"\n'


class PrivatePodman(PrivateEngine):
    """Podman with the interface of ``PrivateEngine``. The clients are still Docker's own and Compose."""

    programs = ("podman", "docker", "docker-compose", "nft", "tc", "busybox", "/usr/lib/podman/aardvark-dns")
    container_namespaces = "/run/netns"

    def start(self, *options: str) -> None:
        program = Path(find_program("podman")).resolve()
        settings = self.folder / ".config" / "containers"
        settings.mkdir(parents=True, exist_ok=True)
        shutil.copy(program.parents[1] / "etc/containers/policy.json", settings)
        variables = {"HOME": self.folder}
        for name, text in {"CONTAINERS_CONF": _CONFIGURATION, "CONTAINERS_STORAGE_CONF": _STORAGE}.items():
            variables[name] = settings / name
            variables[name].write_text(text.format(prefix=program.parents[1], folder=self.folder))
        run_checked(*self.inside, "mount", "-t", "tmpfs", "none", "/var/lib")  # no setting moves Podman's cache
        self._start_daemon([program, "system", "service", "--time=0", *options, self.variables["DOCKER_HOST"]], variables)
