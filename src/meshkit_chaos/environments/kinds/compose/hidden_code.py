"""Detects mounts that hide the code in which two images differ, so that an upgrade would not change what a member runs."""

from __future__ import annotations

import asyncio
import hashlib
import stat
import tarfile
import tempfile
from collections.abc import Collection, Mapping
from pathlib import PurePosixPath
from typing import IO, Final

from meshkit_chaos.environments.installed_versions import IMAGE_DIGEST, VERSIONS
from meshkit_chaos.environments.kinds.compose.containers import ProjectContainers
from meshkit_chaos.environments.kinds.compose.engine_client import GONE
from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_LABEL
from meshkit_chaos.environments.state_directory import EnvironmentState
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults.member_action_types import Version
from meshkit_chaos.text_formatting import format_list

_CODE_SUFFIXES: Final = (".py", ".pyz", ".js", ".mjs", ".cjs", ".ts", ".rb", ".php", ".jar", ".class", ".dll", ".so")
"""Shell scripts count only if the command names them, because a mounted settings directory often replaces some on purpose."""


async def require_visible_code(containers: ProjectContainers, versions: Mapping[Version, EnvironmentState]) -> None:
    """Raise EnvironmentProblem if a member mounts a directory over code that differs between its two images."""
    checked = set()
    for old, new in zip(*(versions[version].members for version in VERSIONS), strict=True):
        facts, images = (await containers.require(old.name)).facts, (old.values[IMAGE_DIGEST], new.values[IMAGE_DIGEST])
        mounts = frozenset(one["Destination"] for one in facts["Mounts"] or ())
        if not mounts or images[0] == images[1] or (images, mounts) in checked:
            continue
        checked.add((images, mounts))
        command = " ".join([facts["Path"], *facts["Args"]])
        before, after = [await _read_code(containers, image, mounts, command) for image in images]
        if hidden := sorted({path for path, _ in before.items() ^ after.items()}):
            raise EnvironmentProblem(
                f"{old.name} would run the same code in both versions, because a volume or mount hides the change to "
                f"{format_list(map(repr, hidden))}",
                hint="mount only the data directory, and keep the code outside every VOLUME",
            )


async def _read_code(containers: ProjectContainers, image: str, directories: Collection[str], command: str) -> dict[str, bytes]:
    """Return the digest of each program file that an image has in these directories."""
    engine, found = containers.engine, dict[str, bytes]()
    body = {"Image": image, "Entrypoint": ["never-started"], "Labels": {HELPER_LABEL: containers.project}}
    container = (await engine.request("POST", "/containers/create", body=body)).json()["Id"]
    endpoint = f"/containers/{container}/archive"
    for directory in directories:
        if (await engine.request("HEAD", endpoint, allow=GONE, path=directory)).is_success:
            with tempfile.TemporaryFile() as archive:
                async with engine.stream("GET", endpoint, path=directory) as response:
                    async for chunk in response.aiter_bytes():
                        archive.write(chunk)
                found |= await asyncio.to_thread(_hash_code, archive, PurePosixPath(directory).parent, command)
    await engine.remove_container(container)  # after an error, the teardown removes it
    return found


def _hash_code(archive: IO[bytes], parent: PurePosixPath, command: str) -> dict[str, bytes]:
    archive.seek(0)
    found = {}
    with tarfile.open(fileobj=archive) as files:
        for entry in (one for one in files if one.isfile() and "/" in one.name):  # a mounted file is replaced on purpose
            path = parent / entry.name
            is_script = path.suffix == ".sh" and path.name in command
            is_code = is_script or path.suffix in _CODE_SUFFIXES or (entry.mode & stat.S_IXUSR and not path.suffix)
            if is_code and (content := files.extractfile(entry)):
                found[str(path)] = hashlib.sha256(content.read()).digest()
    return found
