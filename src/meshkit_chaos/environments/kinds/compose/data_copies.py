"""Copies host paths and external volumes into volumes of a run, and mounts those copies instead.

The Engine reads and writes the files, through containers that never start. Owners and permissions are therefore kept without
root, and the copies are removed with the run's other volumes.
"""

from __future__ import annotations

import base64
import contextlib
import copy
import json
import os
from collections.abc import AsyncIterator, Sequence
from http import HTTPStatus
from typing import Final

from msgspec import Struct

from meshkit_chaos.environments.kinds.compose.compose_model import ComposeModel
from meshkit_chaos.environments.kinds.compose.containers import PROJECT_LABEL, ProjectContainers
from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_LABEL
from meshkit_chaos.environments.kinds.compose.shared_data import contains, outside_source
from meshkit_chaos.errors import EnvironmentProblem

_MOUNT_POINT: Final = "/meshkit-chaos-copy"
_DIRECTORY_BIT: Final = 1 << 31
"""The bit that marks a directory in the file modes of the Engine's API."""
_ATTEMPTS: Final = 3


class DataCopy(Struct, frozen=True, kw_only=True):
    """A copy of ``source`` in ``volume``. ``path`` is where the copy is on the Engine's host."""

    source: str
    volume: str
    path: str
    is_directory: bool


async def create_volume(containers: ProjectContainers, name: str) -> str:
    """Create an empty volume that is removed with the project, and return its path on the Engine's host."""
    body = {"Name": name, "Labels": {PROJECT_LABEL: containers.project}}
    return str((await containers.engine.request("POST", "/volumes/create", body=body)).json()["Mountpoint"])


async def copy_to_volume(containers: ProjectContainers, source: str, *, volume: str, image: str) -> DataCopy:
    """Copy a host path or volume into a new volume. A missing path gives an empty directory. Raises EnvironmentProblem."""
    engine, is_directory = containers.engine, True
    path = await create_volume(containers, volume)
    async with (
        _mounted(containers, source, image, read_only=True) as origin,
        _mounted(containers, volume, image, read_only=False) as destination,
    ):
        for attempt in range(_ATTEMPTS if origin else 0):  # a running service may delete a file while it is being read
            try:
                async with engine.stream("GET", f"{origin}/archive", path=_MOUNT_POINT) as archive:
                    facts = json.loads(base64.b64decode(archive.headers["X-Docker-Container-Path-Stat"]))
                    is_directory = bool(facts["mode"] & _DIRECTORY_BIT)
                    into = "/" if is_directory else _MOUNT_POINT
                    async with engine.stream("PUT", f"{destination}/archive", content=archive.aiter_bytes(), path=into):
                        break
            except EnvironmentProblem as error:
                if attempt == _ATTEMPTS - 1:
                    hint = "mount it read-only, or list it under `compose.shared` if runs may write to it"
                    raise EnvironmentProblem(f"{source} could not be copied: {error.message}", hint=hint) from error
    return DataCopy(source=source, volume=volume, path=path if is_directory else path + _MOUNT_POINT, is_directory=is_directory)


async def exists_on_host(containers: ProjectContainers, path: str, *, image: str) -> bool:
    """Return whether a path exists on the Engine's host, whose files this process may not see."""
    async with _mounted(containers, path, image, read_only=True) as container:
        return bool(container)


@contextlib.asynccontextmanager
async def _mounted(containers: ProjectContainers, source: str, image: str, *, read_only: bool) -> AsyncIterator[str]:
    """Create a container that mounts ``source``, and yield its API path, or "" if the source is a path that does not exist."""
    mount = {
        "Type": "bind" if source.startswith("/") else "volume",
        "Source": source,
        "Target": _MOUNT_POINT,
        "ReadOnly": read_only,
    }
    body = {
        "Image": image,
        "Entrypoint": ["never-started"],
        "Labels": {HELPER_LABEL: containers.project},
        "HostConfig": {"NetworkMode": "none", "Mounts": [mount]},
    }
    created = (await containers.engine.request("POST", "/containers/create", body=body, allow=[HTTPStatus.BAD_REQUEST])).json()
    if "Id" not in created and "does not exist" not in created["message"]:
        raise EnvironmentProblem(f"{source} could not be copied: {created['message']}")
    yield f"/containers/{created['Id']}" if "Id" in created else ""
    if "Id" in created:  # after an error, the teardown removes it
        await containers.engine.remove_container(created["Id"])


def with_copies(model: ComposeModel, copies: Sequence[DataCopy], *, shared: Sequence[str]) -> ComposeModel:
    """Return a project whose services mount the copies, and the originals only of what is in ``shared``.

    Read-only mounts, configs and secrets are redirected too, so that a service still sees what another one writes.
    """
    result = copy.deepcopy(model)
    result.setdefault("volumes", {}).update({one.volume: {"name": one.volume, "external": True} for one in copies})
    for service in result["services"].values():
        mounts, nested = {}, {}
        for mount in service.get("volumes") or ():
            source, target = outside_source(model, mount), mount["target"]
            mounts[target] = _redirect(mount, source, copies, shared)
            for inner in (*(one.source for one in copies), *shared):
                if source not in {"", "/", inner} and contains(source, inner) and os.path.exists(inner):  # noqa: PTH110  # never raises
                    place = target.rstrip("/") + inner.removeprefix(source).replace("$", "$$")
                    nested[place] = _redirect(_bind(mount, inner) | {"target": place}, inner, copies, shared)
        service["volumes"] = list((nested | mounts).values())
    for entry in (one for section in ("configs", "secrets") for one in (result.get(section) or {}).values() if "file" in one):
        mount = {"type": "bind", "source": entry["file"], "target": ""}
        redirected = _redirect(mount, outside_source(model, mount), copies, shared)
        if redirected["type"] == "bind":
            entry["file"] = redirected["source"]
    return result


def _redirect(mount: ComposeModel, source: str, copies: Sequence[DataCopy], shared: Sequence[str]) -> ComposeModel:
    """Return a mount of the copy that contains ``source``, or else the mount itself."""
    found = next((one for one in copies if contains(one.source, source)), None)
    if found is None or any(contains(found.source, one) and contains(one, source) for one in shared):
        return mount
    if source != found.source or not found.is_directory:
        return _bind(mount, found.path + source.removeprefix(found.source))
    # Docker fills an empty volume from the image, but never a bind mount.
    options = mount.get("volume", {}) if mount["type"] == "volume" else {"nocopy": True}
    return {
        "type": "volume",
        "source": found.volume,
        "target": mount["target"],
        "read_only": mount.get("read_only", False),
        "volume": options,
    }


def _bind(mount: ComposeModel, path: str) -> ComposeModel:
    return {
        "type": "bind",
        "source": path.replace("$", "$$"),
        "target": mount["target"],
        "read_only": mount.get("read_only", False),
        "bind": {"create_host_path": True},
    }
