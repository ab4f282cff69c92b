"""Finds the places outside a project that its services can write to, and copies them into volumes of the run."""

import base64
import contextlib
import copy
import itertools
import json
import os
import stat
from collections.abc import AsyncIterator, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.containers import PROJECT_LABEL, Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_LABEL
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel

MAX_COPY_BYTES: Final = 2**30
MAX_COPY_FILES: Final = 50_000
_MAX_SEARCHED_FILES: Final = 10_000
_SYSTEM_TREES: Final = ("/proc", "/sys", "/dev", "/run", "/var/run", "/var/lib/docker", "/lib/modules", "/usr/lib/modules")
_SYSTEM_FOLDERS: Final = frozenset({"/", "/etc", "/home", "/root", "/tmp", "/usr", "/var", "/var/lib", "/var/log"})  # noqa: S108  # only compared


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedPlace:
    """A path of the host or the name of a volume, and the services that can write to it.

    ``why_not_copied`` is empty if a run uses a copy.
    """

    source: str
    services: tuple[str, ...]
    why_not_copied: str = ""
    read_only: bool = False

    def describe(self, running: Sequence[Container]) -> str:
        place = self.source if self.source.startswith("/") else f"the volume {self.source}"
        users = ", ".join(
            one.name for one in running if any(_overlaps(self.source, mount) for mount in one.facts["Mounts"] or ())
        )
        if not self.why_not_copied:
            advice = f"; it is in use by {users}, so stop your stack if the copy is inconsistent and a member does not start"
            return (
                f"each run uses its own copy of {place}, which starts with the data that is there now{advice if users else ''}"
            )
        return (
            f"{', '.join(self.services)} may write to {place}{f', which is in use by {users}' if users else ''}. "
            f"It is not copied, because {self.why_not_copied}, so changes remain after the run and later scenarios see them"
        )


def contains(outer: str, inner: str) -> bool:
    """Return whether ``inner`` is the same volume or path as ``outer``, or a path below it."""
    return inner == outer or inner.startswith(f"{outer.rstrip('/')}/")


def _overlaps(source: str, mount: Mapping[str, str]) -> bool:
    if source == mount.get("Name"):
        return True
    if not mount["Source"]:
        return False
    mounted = os.path.realpath(mount["Source"])
    with contextlib.suppress(OSError):  # a volume may be backed by the directory
        if Path(mounted).samefile(source):
            return True
    return contains(source, mounted) or contains(mounted, source)


def backing_directory(options: Mapping[str, str]) -> str:
    """Return the host directory that a volume with these driver options is bound to, or ""."""
    return options.get("device", "") if {"bind", "rbind"} & set(options.get("o", "").split(",")) else ""


def outside_source(model: ComposeModel, mount: ComposeModel) -> str:
    """Return the host path or the name of the external volume behind a mount, or "" if it is neither."""
    source = mount.get("source", "")
    if mount["type"] == "volume":
        volume = (model.get("volumes") or {}).get(source, {})
        if volume.get("external"):
            return str(volume["name"])
        source = backing_directory(volume.get("driver_opts") or {})
    return os.path.realpath(source.replace("$$", "$")) if source.startswith("/") else ""


def find_shared_places(model: ComposeModel, *, shared: Collection[str], volume_paths: Mapping[str, str]) -> list[SharedPlace]:
    """Return every place outside the project that a service can write to. A path inside a copied one is not listed again.

    ``shared`` holds the sources that the user does not want copied. ``volume_paths`` locates the external volumes' files.
    """
    writers: dict[str, list[str]] = {}
    readers: dict[str, list[str]] = {}
    for name, service in model["services"].items():
        for mount in service.get("volumes") or ():
            source = outside_source(model, mount)
            if source and (not mount.get("read_only") or source.endswith(".sock")):  # a read-only socket still takes requests
                writers.setdefault(source, []).append(name)
            elif source:
                readers.setdefault(source, []).append(name)
    writers = {source: names for source, names in readers.items() if _needs_mount_point(source, writers, shared)} | writers
    places: list[SharedPlace] = []
    for source, services in sorted(writers.items()):
        if any(contains(one, source) for one in shared):
            reason = "`compose.shared` lists it"
        elif any(contains(one.source, source) and not one.why_not_copied for one in places):
            continue
        else:
            reason = _why_not_copyable(source) if source.startswith("/") else _why_too_large(volume_paths.get(source, ""))
        places.append(SharedPlace(source=source, services=tuple(dict.fromkeys(services)), why_not_copied=reason))
    covered = [volume_paths.get(place.source, place.source) for place in places]
    for source, services in sorted(readers.items()):
        if found := _find_socket(volume_paths.get(source, source), skip=covered):
            reason = f"it is read-only, but the socket or pipe {Path(found).name} still takes requests"
            places.append(
                SharedPlace(source=source, services=tuple(dict.fromkeys(services)), why_not_copied=reason, read_only=True)
            )
    return [*places, *find_other_storage(model)]


def _needs_mount_point(directory: str, written: Collection[str], shared: Collection[str]) -> bool:
    """Return whether a read-only directory must be copied too, so that a new path inside it can appear without host changes."""
    private = (path for path in written if not any(contains(one, path) for one in shared))
    has_new_path = any(contains(directory, path) and not os.path.lexists(path) for path in private)
    return has_new_path and not _why_not_copyable(directory) and not _find_socket(directory, skip=())


def find_missing_sources(model: ComposeModel, places: Sequence[SharedPlace]) -> list[SharedPlace]:
    """Return the read-only bind mounts whose source this user cannot find. Docker would create a missing one on the host."""
    readers = {
        outside_source(model, mount): name
        for name, service in model["services"].items()
        for mount in service.get("volumes") or ()
        if "bind" in mount and mount["bind"].get("create_host_path", True)
    }
    return [
        SharedPlace(source=source, services=(name,))
        for source, name in sorted(readers.items())
        if source
        and not os.path.lexists(source)
        and not any(contains(one.source, source) or (one.why_not_copied and contains(source, one.source)) for one in places)
    ]


def _find_socket(root: str, *, skip: Collection[str]) -> str:
    """Return a socket or named pipe among the topmost files of a path, outside the paths in ``skip``, or ""."""
    pending = [root] if root.startswith("/") else []
    for path in itertools.islice(pending, _MAX_SEARCHED_FILES):  # the list grows during iteration
        if any(contains(one, path) for one in (*skip, "/proc", "/sys")):
            continue
        with contextlib.suppress(OSError):
            mode = os.lstat(path).st_mode
            if stat.S_ISSOCK(mode) or stat.S_ISFIFO(mode):
                return path
            if stat.S_ISDIR(mode) and len(pending) < _MAX_SEARCHED_FILES:
                pending += sorted(map(str, Path(path).iterdir()))
    return ""


def find_other_storage(model: ComposeModel) -> Iterator[SharedPlace]:
    """Yield the devices, and the volumes whose storage Docker does not manage, such as NFS."""
    for name, service in model["services"].items():
        for device in service.get("devices") or ():
            source = device["source"] if isinstance(device, dict) else device.partition(":")[0]
            yield SharedPlace(source=source, services=(name,), why_not_copied="it is a device")
        for mount in service.get("volumes") or ():
            volume = (model.get("volumes") or {}).get(mount.get("source"), {})
            options = volume.get("driver_opts") or {}
            foreign = volume.get("driver", "local") != "local" or (options.get("device") and options.get("type") != "tmpfs")
            if foreign and not mount.get("read_only") and not outside_source(model, mount):
                reason = f"its storage is {options.get('device') or volume['driver']}"
                yield SharedPlace(source=mount["source"], services=(name,), why_not_copied=reason)


def is_system_path(path: str) -> bool:
    return path in _SYSTEM_FOLDERS or any(contains(tree, path) for tree in _SYSTEM_TREES)


def _why_not_copyable(path: str) -> str:
    if is_system_path(path):
        return "it belongs to the host's operating system"
    try:
        mode = Path(path).stat().st_mode
    except OSError:  # it does not exist yet, or only the Engine can read it
        return ""
    return _why_too_large(path) if stat.S_ISDIR(mode) or stat.S_ISREG(mode) else "it is a socket, pipe or device"


def _why_too_large(path: str) -> str:
    """Return which limit a file or directory exceeds, as far as this user can read it."""
    size, pending = 0, [Path(path)] if path else []
    for entry in pending:  # the list grows during iteration
        try:
            facts = entry.lstat()
            pending += entry.iterdir() if stat.S_ISDIR(facts.st_mode) else ()
        except OSError:
            continue
        if (size := size + facts.st_size) > MAX_COPY_BYTES:
            return f"it has more than {MAX_COPY_BYTES // 2**30} GiB"
        if len(pending) > MAX_COPY_FILES:
            return f"it has more than {MAX_COPY_FILES:,} files"
    return ""


# Copies host paths and external volumes into volumes of a run, and mounts those copies instead.
#
# The Engine reads and writes the files, through containers that never start. Owners and permissions are therefore kept without
# root, and the copies are removed with the run's other volumes.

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
