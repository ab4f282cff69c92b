"""Prepares both versions of the members, and detects mounts that hide the code in which they differ."""

import asyncio
import hashlib
import stat
import tarfile
import tempfile
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path, PurePosixPath
from typing import IO, Any, Final

from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.environments.binaries.installed import IMAGE_DIGEST, IMAGE_NAME, VERSIONS, in_version, resolve_version
from meshkit_chaos.environments.binaries.version_overrides import images_at_version, settings_of
from meshkit_chaos.environments.commands.tools import capture_output
from meshkit_chaos.environments.kinds.compose.engine.client import GONE, DockerEngine, build_docker_env
from meshkit_chaos.environments.kinds.compose.engine.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.faults.requirements import print_progress
from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_LABEL
from meshkit_chaos.environments.kinds.compose.project.images import with_named_images
from meshkit_chaos.environments.kinds.compose.project.isolation import map_members_to_services
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel
from meshkit_chaos.environments.kinds.compose.project.runner import IMAGE_TIMEOUT_S, ComposeProject
from meshkit_chaos.environments.kinds.compose.state import (
    binaries_directory,
    build_member_spec,
    specs_by_service,
)
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.faults.actions import Version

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


async def prepare_versions(
    engine: DockerEngine, base: EnvironmentState, project: ComposeProject, folder: Path
) -> dict[Version, EnvironmentState]:
    """Build or pull the images of both versions, and return the members' state in each. Raises EnvironmentProblem."""
    states = {}
    for version in VERSIONS:
        try:
            state = resolve_version(base, version, binaries_directory(folder, version), build_member_spec)
            states[version] = await _with_images(engine, state, version, project)
        except EnvironmentProblem as error:
            raise in_version(error, base.description, version) from error
    return states


async def _with_images(
    engine: DockerEngine, state: EnvironmentState, version: Version, project: ComposeProject
) -> EnvironmentState:
    settings, (model, original) = settings_of(state.description, version), await project.load_models()
    if settings.vars:
        project, checked = ComposeProject(state), _writable_mounts(model)
        model, original = await project.load_models()
        if _writable_mounts(model) != checked:  # only the file's own mounts are copied to protect the user's data
            raise EnvironmentProblem("its `vars` change a writable mount, but both versions must use the same data")
        await project.fetch_images(engine, print_progress)
    specs, built = specs_by_service(state), with_named_images(model, original["name"])["services"]
    services = map_members_to_services(model, specs)
    # Services that build the same context count as having one image.
    written = {
        name: one.get("image") or one["build"]["context"]
        for name, one in model["services"].items()
        if name in services.values()
    }
    images, members = images_at_version(state.description, version, written), []
    for key, spec in specs.items():
        service = services[key]
        is_own = images[service] == written[service]
        image = settings.service_images.get(service, built[service]["image"]) if is_own else images[service]
        digest = (await fetch_image(engine, image))["Id"].removeprefix("sha256:")
        members.append(structs.replace(spec, values=spec.values | {IMAGE_NAME: image, IMAGE_DIGEST: digest}))
    return structs.replace(state, members=tuple(members))


def _writable_mounts(model: ComposeModel) -> list[object]:
    mounts = (one for service in model["services"].values() for one in service.get("volumes") or ())
    return [model.get("volumes"), *(one for one in mounts if not one.get("read_only"))]


async def fetch_image(engine: DockerEngine, image: str) -> Mapping[str, Any]:
    """Return the Engine's description of an image, after pulling it if it is missing. Raises EnvironmentProblem."""
    if await engine.get(f"/images/{image}/json") is None:
        print_progress(f"pulling {image}")
        env = build_docker_env(engine.variables)
        await capture_output(("docker", "pull", "--", image), what=f"pulling {image}", env=env, within_s=IMAGE_TIMEOUT_S)
    return dict((await engine.request("GET", f"/images/{image}/json")).json())


def require_replaceable(containers: Mapping[str, Container], members: Collection[str]) -> None:
    """Raise EnvironmentProblem if another container is bound to one that an upgrade would replace."""
    for member in (name for name in members if name in containers):
        for sidecar in (name for name, one in containers.items() if one.shares_a_namespace_of(containers[member])):
            raise EnvironmentProblem(
                f"{member} cannot be upgraded, because {sidecar} shares a namespace of its container",
                hint=f"let {member} join the namespace of {sidecar} instead",
            )


def warn_about_mounts(paths: Iterable[object]) -> list[str]:
    """Return a warning if members mount host paths, because mounted code would hide the code in both images."""
    names = format_list(sorted(set(map(str, paths))))
    return [f"both versions of the upgrade mount {names}; any code there is not upgraded"] if names else []
