"""Helper containers that run ``nft`` and ``tc`` in a member's network namespace, with only ``NET_ADMIN``.

A helper keeps running and reads requests from stdin. That takes milliseconds, whereas starting a container takes hundreds. When
a helper expires or is stopped, it removes its rules, and the Engine removes the helper.
"""

from __future__ import annotations

import asyncio
import hashlib
import re
import uuid
from collections.abc import Collection
from http import HTTPStatus
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.compose.containers import Container
from meshkit_chaos.environments.kinds.compose.engine_client import DockerEngine, strip_frame_headers
from meshkit_chaos.errors import EnvironmentProblem

HELPER_LABEL: Final = "meshkit-chaos.helper-of"
HELPER_BUILD_CONTEXT: Final = Path(__file__).with_name("helper_image")
_SCRIPT: Final = Path(__file__).with_name("helper.sh")
_TIMEOUT_S: Final = 20


def helper_name(member: Container) -> str:
    """Return the name of the helper container that injects network faults into a member's container.

    The name changes when the member restarts, because its new network namespace needs a new helper.
    """
    return f"meshkit-chaos-helper-{hashlib.sha256(member.identity.encode()).hexdigest()[:16]}"


class LinkHelpers:
    """The helper containers that inject network faults in one project. Every method raises EnvironmentProblem."""

    def __init__(self, engine: DockerEngine, project: str, image: str) -> None:
        self._engine, self._project, self._image = engine, project, image

    async def listed(self) -> dict[str, bool]:
        """Return whether each of the project's helper containers is running, by container name."""
        found = await self._engine.list_by_label("containers", f"{HELPER_LABEL}={self._project}")
        return {one["Names"][0].lstrip("/"): one["State"] == "running" for one in found if one["Names"]}

    async def start(self, name: str, *, network: str, lifetime_s: int) -> None:
        """Start a helper container, replacing any earlier one of that name. ``network`` is as in ``docker run``."""
        body = {
            "Image": self._image,
            "Entrypoint": ["sh", "-c", _SCRIPT.read_text(encoding="utf-8"), "helper", str(lifetime_s)],
            "User": "0",
            "OpenStdin": True,
            "Labels": {HELPER_LABEL: self._project},
            "HostConfig": {
                "NetworkMode": network,
                "CapDrop": ["ALL"],
                "CapAdd": ["NET_ADMIN"],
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

    async def run(self, name: str, line: str) -> str:
        """Run a shell command line in a helper container, and return its output.

        Other clients may use the helper concurrently, so the response is identified by a unique request id.
        """
        request = uuid.uuid4().hex
        pattern = re.compile(f"{request} begins\n(.*){request} ends with ([0-9]+)\n", re.DOTALL)
        received = b""
        try:
            async with asyncio.timeout(_TIMEOUT_S), self._engine.attach(name) as stream:
                await stream.write(f"{request} {line}\n".encode())
                while (matched := pattern.search(strip_frame_headers(received).decode(errors="replace"))) is None:
                    if not (chunk := await stream.read(2**16)):
                        raise EnvironmentProblem(f"the container {name} exited before it responded")
                    received += chunk
        except TimeoutError:
            raise EnvironmentProblem(f"the container {name} did not respond within {_TIMEOUT_S} s") from None
        if matched[2] != "0":
            lines = matched[1].splitlines() or ["nothing"]
            reason = next((line for line in lines if "Error" in line), lines[-1])  # nft goes on to quote all its input
            raise EnvironmentProblem(f"the helper container ({self._image}) reported: {reason[:200]}")
        return matched[1]

    async def remove(self, *, keep: Collection[str] = ()) -> None:
        """Immediately remove all network fault helper containers except ``keep``. Rules that they installed stay in place."""
        await asyncio.gather(*(self._engine.remove_container(name) for name in await self.listed() if name not in keep))
