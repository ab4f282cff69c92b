"""Builds a Compose project's images from another checkout, and finds the other files that its containers read."""

import copy
import json
from collections.abc import Callable, Iterable, Iterator
from itertools import product
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.compose.engine.client import GONE_OR_BUSY, DockerEngine
from meshkit_chaos.environments.kinds.compose.project.images import base_images, with_named_images
from meshkit_chaos.environments.kinds.compose.project.isolation import map_members_to_services
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel
from meshkit_chaos.environments.kinds.compose.project.runner import ComposeProject
from meshkit_chaos.environments.kinds.driver import ProjectSources
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.compose.kind import compose_settings_of

IMAGE_REPOSITORY: Final = "meshkit-chaos-commit"
"""The name under which the images of commits are kept. Each tag is the image's id."""


def find_sources(description: EnvironmentDescription, model: ComposeModel) -> ProjectSources:
    """Return the local files that a project's images are built from, and those that its containers get in other ways."""
    settings, folder = compose_settings_of(description), Path(description.path).parent.absolute()
    builds = [service["build"] for service in model["services"].values() if "build" in service]
    contexts = (path for build in builds for path in (build["context"], *(build.get("additional_contexts") or {}).values()))
    built = _built_images(with_named_images(model, model["name"]))
    services = map_members_to_services(model, [member.name for member in description.members])
    default_env_file = (folder / settings.files[0]).with_name(".env")
    volumes = (mount for service in model["services"].values() for mount in service.get("volumes") or ())
    return ProjectSources(
        contexts=[Path(path) for path in contexts if path.startswith("/")],
        dockerfiles=[Path(build["context"], build.get("dockerfile", "Dockerfile")) for build in builds],
        build_settings=json.dumps([sorted(built), builds], sort_keys=True, ensure_ascii=False),
        inputs=[
            *(folder / file for file in (*settings.files, *settings.env_files)),
            default_env_file,
            *find_mounted_paths(model, model["services"]),
        ],
        mounts=[Path(mount["source"]) for mount in volumes if mount.get("type") == "bind"],
        member_mounts=list(find_mounted_paths(model, services.values())),
    )


def find_mounted_paths(model: ComposeModel, services: Iterable[str]) -> Iterator[Path]:
    """Yield the host paths that these services mount, directly or through a config, secret or volume."""
    for service, section in product(services, ("configs", "secrets", "volumes")):
        for mount in model["services"][service].get(section) or ():
            entry = (model.get(section) or {}).get(mount.get("source"), {})
            if mount.get("type") == "bind":
                yield Path(mount["source"])
            elif path := entry.get("file") or (entry.get("driver_opts") or {}).get("device"):
                yield Path(path)


def _built_images(model: ComposeModel) -> dict[str, str]:
    """Return the image of each service that builds one, or that uses the image of such a service."""
    built = {service["image"] for service in model["services"].values() if "build" in service}
    return {name: service["image"] for name, service in model["services"].items() if service.get("image") in built}


async def build_relocated_images(
    project: ComposeProject, engine: DockerEngine, relocate: Callable[[str], str]
) -> dict[str, str]:
    """Build the project's images from relocated paths, and return a lasting image name for each service."""
    model = await project.read_files()
    _relocate_builds(model, relocate)
    if own := await project.read_relocated_files(relocate):
        _relocate_builds(own, relocate)
        _take_build_sections(model, own)
    # A base image must be built under the user's own name, which then gets its earlier image back.
    earlier = {name: await engine.get(f"/images/{name}/json") for name in base_images(model, model["name"])}
    try:
        return await _build_and_keep(project, engine, with_named_images(model, model["name"]))
    finally:
        for name, image in earlier.items():
            if image is None:
                await engine.request("DELETE", f"/images/{name}", allow=GONE_OR_BUSY)
            else:
                await engine.request("POST", f"/images/{image['Id']}/tag", repo=name)


def _relocate_builds(model: ComposeModel, relocate: Callable[[str], str]) -> None:
    for build in (service["build"] for service in model["services"].values() if "build" in service):
        build.update({key: relocate(build[key]) for key in ("context", "dockerfile") if key in build})
        others = build.get("additional_contexts") or {}
        others.update({name: relocate(path) for name, path in others.items()})


def _take_build_sections(model: ComposeModel, own: ComposeModel) -> None:
    """Give each service the arguments, target and paths with which a commit's ``own`` files build it."""
    builds = {name: service["build"] for name, service in own["services"].items() if "build" in service}
    for name, service in model["services"].items():
        if current := service.get("build"):
            renamed = [
                one
                for one in builds.values()
                if all(one.get(key) == current.get(key) for key in ("context", "dockerfile", "target"))
            ]
            service["build"] = copy.deepcopy(builds.get(name) or next(iter(renamed), current))


async def _build_and_keep(project: ComposeProject, engine: DockerEngine, model: ComposeModel) -> dict[str, str]:
    await project.build(model)
    built, kept = _built_images(model), {}
    for image in set(built.values()):
        tag = (await engine.request("GET", f"/images/{image}/json")).json()["Id"].removeprefix("sha256:")
        await engine.request("POST", f"/images/{image}/tag", repo=IMAGE_REPOSITORY, tag=tag)
        if image.startswith("meshkit-chaos-"):
            await engine.request("DELETE", f"/images/{image}")  # removes only the temporary name
        kept[image] = f"{IMAGE_REPOSITORY}:{tag}"
    return {service: kept[image] for service, image in built.items()}
