"""Upgrades the members of a project that is managed elsewhere, by giving each a copy of its container with the new image.

The original stays, stopped and renamed, so that a rollback restores it exactly. The undo records are the copy's
labels and the original's name, because ``compose up`` may remove either container.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.binaries.version_overrides import images_at_version
from meshkit_chaos.environments.kinds.compose.engine.client import GONE
from meshkit_chaos.environments.kinds.compose.engine.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.members.versions import fetch_image
from meshkit_chaos.faults.actions import Version
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.verdict.journal.events import MemberUp

_ORIGINAL_ID: Final = "meshkit-chaos.replaces"
_UPGRADED_BY: Final = "meshkit-chaos.upgraded-by"
_PARKED_NAME: Final = re.compile(r"(?P<name>.+)-before-upgrade\.(?P<policy>[a-z-]+)\.(?P<retries>\d+)")
_START_BLOCKER: Final = "blocked-until-meshkit-chaos-recover"
"""A network that does not exist. Docker cannot start a container that is connected to it, and names it in the error."""
_IMAGE_DEFAULTS: Final = ("Entrypoint", "Healthcheck", "StopSignal", "User", "WorkingDir")
_ENDPOINT_SETTINGS: Final = ("Aliases", "DriverOpts", "IPAMConfig", "Links")


class ReplacementContainers:
    """Switches stopped members between their original container and a copy with the new image."""

    def __init__(self, containers: ProjectContainers, description: EnvironmentDescription) -> None:
        self._containers, self._engine, self._description = containers, containers.engine, description
        self._new_images: dict[str, tuple[str, str]] = {}
        self._selected: dict[str, Version] = {}

    async def prepare(self, found: Mapping[str, Container]) -> None:
        """Pull the new image before the run. Raises EnvironmentProblem."""
        images = {one.name: found[one.name].facts["Config"]["Image"] for one in self._description.members}
        for member, image in images_at_version(self._description, "new", images).items():
            self._new_images[member] = (image, (await fetch_image(self._engine, image))["Id"])

    def select(self, member: str, version: Version) -> None:
        self._selected[member] = version

    def selected_for(self, member: str) -> Version | None:
        return self._selected.get(member)

    async def switch(self, member: str, version: Version) -> None:
        """Make the container of a version the member's container. An interrupted switch can be repeated or undone."""
        await self._containers.all()
        current = await self._containers.require(member)
        original = await self._original_of(current)
        if version == "new":
            if original is None and member not in self._new_images:  # the runner that prepared the upgrade is gone
                await self.prepare(await self._containers.all())
            copy = current if original is not None else await self._create_copy(member, current)
            await self._rename(copy, await self._park(original or current))
        elif original is not None:
            # The copy must be repeatable if the original cannot start, even in a process that never prepared an upgrade.
            self._new_images[member] = (current.facts["Config"]["Image"], current.facts["Image"])
            await self._engine.remove_container(current.id)
            await self._unpark(original)
        else:
            await self._unpark(current)
        self._containers.forget_listing()
        await self._containers.all()
        del self._selected[member]

    async def _create_copy(self, member: str, original: Container) -> Container:
        image, image_id = self._new_images[member]
        defaults = (await self._engine.get(f"/images/{original.facts['Image']}/json") or {}).get("Config") or {}
        config = without_image_defaults(original, defaults)
        config.update(Image=image, HostConfig=_with_same_volumes(original))
        config["Labels"] |= {
            _ORIGINAL_ID: original.id,
            _UPGRADED_BY: self._description.name,
            "com.docker.compose.image": image_id,
        }
        endpoints = {name: {key: one.get(key) for key in _ENDPOINT_SETTINGS} for name, one in original.networks.items()}
        endpoints.pop(_START_BLOCKER, None)
        for endpoint in endpoints.values():  # Docker adds each container's own id
            endpoint["Aliases"] = [alias for alias in endpoint["Aliases"] or () if alias != original.id[:12]]
        mode = original.facts["HostConfig"]["NetworkMode"]
        if first := next((name for name, one in original.networks.items() if mode in {name, one["NetworkID"]}), ""):
            config["NetworkingConfig"] = {"EndpointsConfig": {first: endpoints.pop(first)}}  # older Engines accept only one
        created = await self._engine.request("POST", "/containers/create", body=config, name=f"{original.name}-upgraded")
        copy = Container(await self._engine.get(f"/containers/{created.json()['Id']}/json"))
        for network in endpoints.keys() - copy.networks.keys():
            body = {"Container": copy.id, "EndpointConfig": endpoints[network]}
            await self._engine.request("POST", f"/networks/{network}/connect", body=body)
        return copy

    async def _park(self, original: Container) -> str:
        """Free a container's name and return it. Docker and Compose must not start it beside its copy, on the same data."""
        parked, policy = _PARKED_NAME.fullmatch(original.name), original.facts["HostConfig"]["RestartPolicy"]
        if parked is None:
            await self._rename(
                original, f"{original.name}-before-upgrade.{policy['Name'] or 'no'}.{policy['MaximumRetryCount']}"
            )
        await self._engine.request("POST", f"{original.path}/update", body={"RestartPolicy": {"Name": "no"}})
        if original.networks and original.networks.keys().isdisjoint({_START_BLOCKER, "host", "none"}):
            await self._engine.request(
                "POST", f"/networks/{_START_BLOCKER}/connect", body={"Container": original.id}, allow=GONE
            )
        return parked["name"] if parked else original.name

    async def _unpark(self, container: Container) -> None:
        if parked := _PARKED_NAME.fullmatch(container.name):
            if _START_BLOCKER in container.networks:
                body = {"Container": container.id, "Force": True}
                await self._engine.request("POST", f"/networks/{_START_BLOCKER}/disconnect", body=body)
            policy = {"Name": parked["policy"], "MaximumRetryCount": int(parked["retries"])}
            await self._engine.request("POST", f"{container.path}/update", body={"RestartPolicy": policy})
            await self._rename(container, parked["name"])

    async def _rename(self, container: Container, name: str) -> None:
        if container.name != name:
            await self._engine.request("POST", f"{container.path}/rename", name=name)

    async def _original_of(self, container: Container) -> Container | None:
        """Return the container that a copy replaces. Raises EnvironmentProblem if another environment made the copy."""
        original_id = container.labels.get(_ORIGINAL_ID)
        original = await self._containers.find_by_id(original_id) if original_id else None
        owner = container.labels.get(_UPGRADED_BY, self._description.name)
        if original is not None and owner != self._description.name:
            raise EnvironmentProblem(
                f"an earlier run left this project upgraded, as the environment {owner}",
                hint=f"run `meshkit-chaos recover {owner}`, with --accept to keep the new version",
            )
        return original

    async def describe_new_version(self, old: MemberUp) -> MemberUp:
        image, image_id = self._new_images.get(old.name, (old.binary, old.binary_digest))
        return structs.replace(old, binary=image, binary_digest=image_id.removeprefix("sha256:"))

    async def find_upgraded_members(self) -> tuple[str, ...]:
        """Return the members that have a copy. Raises EnvironmentProblem if an original runs beside its copy."""
        upgraded = []
        for name, container in (await self._containers.listed()).items():
            if original := await self._original_of(container):
                if original.up:
                    raise EnvironmentProblem(
                        f"{original.name} was started, although the new version of {name} has the same volumes",
                        hint=f"run `docker stop {original.name}`, and check your data",
                    )
                upgraded.append(name)
        return tuple(upgraded)

    async def finish(self) -> None:
        """Remove the originals of the members that keep the new version, and restore those whose copy is gone."""
        self._selected.clear()
        for container in (await self._containers.all()).values():
            if original := await self._original_of(container):
                await self._rename(container, await self._park(original))
                await self._engine.request("DELETE", original.path, allow=GONE)
            else:
                await self._unpark(container)


def without_image_defaults(container: Container, defaults: Mapping[str, Any]) -> dict[str, Any]:
    """Return a container's configuration without the values that it took from its image, so that a new image supplies them."""
    config = dict(container.facts["Config"])
    keeps_entrypoint = (config.get("Entrypoint") or None) == (defaults.get("Entrypoint") or None)
    for key in (*_IMAGE_DEFAULTS, *(("Cmd",) if keeps_entrypoint else ())):  # another entrypoint discards the image's command
        if config.get(key) == defaults.get(key):
            config.pop(key, None)
    if config["Hostname"] == container.id[:12] or container.shared_network:
        del config["Hostname"]
    config["Env"] = [entry for entry in config["Env"] or () if entry not in (defaults.get("Env") or ())]
    config["Labels"] = {
        key: value
        for key, value in container.labels.items()
        if key.startswith("com.docker.compose.") or (defaults.get("Labels") or {}).get(key) != value
    }
    return config


def _with_same_volumes(container: Container) -> dict[str, Any]:
    """Return a container's host configuration with its anonymous volumes named, so that a copy gets the same data."""
    config = container.facts["HostConfig"]
    mounts = {one["Target"]: one for one in config.get("Mounts") or ()}
    bound = {bind.split(":")[1] for bind in config.get("Binds") or () if ":" in bind}
    for one in container.facts["Mounts"] or ():
        if one["Type"] == "volume" and (target := one["Destination"]) not in bound:
            mounts[target] = mounts.get(target, {"Type": "volume", "Target": target, "ReadOnly": not one["RW"]}) | {
                "Source": one["Name"]
            }
    return {**config, "Mounts": list(mounts.values())}
