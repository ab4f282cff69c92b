"""Helper containers, which join one namespace of a member and have only the capability that their job needs.

A helper keeps running and reads requests from stdin. That takes milliseconds, whereas starting a container takes hundreds. The
Engine removes a helper when it exits.
"""

import asyncio
import hashlib
import re
import uuid
from collections.abc import Collection
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.client import GONE, strip_frame_headers
from meshkit_chaos.environments.kinds.compose.engine.containers import Container, ProjectContainers
from meshkit_chaos.environments.link_rules.rules import NETWORK_HELPER_SCRIPT

HELPER_LABEL: Final = "meshkit-chaos.helper-of"
HELPER_BUILD_CONTEXT: Final = Path(__file__).with_name("helper_image")
NETWORK_ADMIN_OPTIONS: Final = (
    *("--cap-drop=ALL", "--cap-add=NET_ADMIN", "--security-opt=no-new-privileges", "--read-only"),
    *("--user=0", "--entrypoint=sh"),
)
"""The options of ``docker run`` for a helper's shell that may only change its network."""
_TIMEOUT_S: Final = 20


class HelperCommandFailed(EnvironmentProblem):
    """A helper container ran a command, which failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HelperJob:
    """One kind of helper container: the prefix of its names, its shell script, its capabilities and its mounts."""

    prefix: str
    script: str
    capabilities: tuple[str, ...] = ()
    binds: tuple[str, ...] = ()


def _read_script(name: str) -> str:
    return Path(__file__).with_name(name).read_text(encoding="utf-8")


NETWORK_RULES: Final = HelperJob(prefix="meshkit-chaos-helper-", script=NETWORK_HELPER_SCRIPT, capabilities=("NET_ADMIN",))
PROCESS_SIGNALS: Final = HelperJob(
    prefix="meshkit-chaos-signals-", script=_read_script("process_helper.sh"), capabilities=("KILL",)
)
CPU_QUOTA: Final = HelperJob(
    prefix="meshkit-chaos-quota-", script=_read_script("cpu_quota_helper.sh"), binds=("/sys/fs/cgroup:/cgroup",)
)
ADDRESS_PLACEHOLDER: Final = HelperJob(prefix="meshkit-chaos-placeholder-", script="sleep 60")


class HelperContainers:
    """The helper containers that have one job in one project. Every method raises EnvironmentProblem."""

    def __init__(self, containers: ProjectContainers, image: str, job: HelperJob) -> None:
        self._engine, self._project, self._image, self._job = containers.engine, containers.project, image, job

    def name_for(self, member: Container) -> str:
        """Return the name of a container's helper. It changes with a restart, because new namespaces need a new helper."""
        return self._job.prefix + hashlib.sha256(member.identity.encode()).hexdigest()[:16]

    async def listed(self) -> dict[str, bool]:
        """Return whether each of these helper containers is running, by container name."""
        found = await self._engine.list_by_label("containers", f"{HELPER_LABEL}={self._project}")
        running = {one["Names"][0].lstrip("/"): one["State"] == "running" for one in found if one["Names"]}
        return {name: runs for name, runs in running.items() if name.startswith(self._job.prefix)}

    async def start(self, name: str, *arguments: str, network: str = "none", pid: str = "") -> None:
        """Start a helper container, replacing any of that name. ``network`` and ``pid`` are as in ``docker run``."""
        body = {
            "Image": self._image,
            "Entrypoint": ["sh", "-c", self._job.script, "helper", *arguments],
            "User": "0",
            "OpenStdin": True,
            "Labels": {HELPER_LABEL: self._project},
            "HostConfig": {
                "NetworkMode": network,
                "PidMode": pid,
                "Binds": self._job.binds,
                "CapDrop": ["ALL"],
                "CapAdd": self._job.capabilities,
                "SecurityOpt": ["no-new-privileges"],
                "ReadonlyRootfs": True,
                "AutoRemove": True,
                "LogConfig": {"Type": "none"},
            },
        }
        if (
            await self._engine.request("POST", "/containers/create", body=body, allow=[HTTPStatus.CONFLICT], name=name)
        ).is_error:
            await self._engine.remove_container(name)
            await self._engine.request("POST", "/containers/create", body=body, name=name)
        await self._engine.request("POST", f"/containers/{name}/start")

    async def run_once(self, *arguments: str) -> None:
        """Run the job's script in a new helper container, and wait until that is gone."""
        name = self._job.prefix + uuid.uuid4().hex[:16]
        try:
            await self.start(name, *arguments)
            await self._engine.request("POST", f"/containers/{name}/wait", allow=GONE)
        finally:
            await self._engine.remove_container(name)

    async def run(self, name: str, line: str) -> str:
        """Run a shell command line in a helper container, and return its output.

        Other clients may use the helper concurrently, so the response is identified by a unique request id.
        """
        request = uuid.uuid4().hex
        pattern = re.compile(f"{request} begins\n(.*){request} ends with ([0-9]+)\n", re.DOTALL)
        received = bytearray()

        def find_response() -> re.Match[str] | None:
            return pattern.search(strip_frame_headers(bytes(received)).decode(errors="replace"))

        try:
            async with asyncio.timeout(_TIMEOUT_S):
                if await self._engine.is_podman():  # it closes a container's stdin for good when a client detaches
                    await self._engine.execute(name, {"Cmd": ["sh", "-c", self._job.script, "helper", request, line]}, received)
                else:
                    async with self._engine.attach(name) as stream:
                        await stream.write(f"{request} {line}\n".encode())
                        while find_response() is None and (chunk := await stream.read(2**16)):
                            received += chunk
        except TimeoutError:
            raise EnvironmentProblem(f"the container {name} did not respond within {_TIMEOUT_S} s") from None
        if (matched := find_response()) is None:
            raise EnvironmentProblem(f"the container {name} exited before it responded")
        if matched[2] != "0":
            lines = matched[1].splitlines() or ["nothing"]
            reason = next((line for line in lines if "Error" in line), lines[-1])  # nft goes on to quote all its input
            raise HelperCommandFailed(f"the helper container ({self._image}) reported: {reason[:200]}")
        return matched[1]

    async def remove(self, *, keep: Collection[str] = ()) -> None:
        """Immediately remove all these helper containers except ``keep``. Rules that they installed stay in place."""
        await asyncio.gather(*(self._engine.remove_container(name) for name in await self.listed() if name not in keep))
