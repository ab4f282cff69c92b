"""Creates the namespace of a deployed environment, and deletes it with all its contents.

A namespace is deleted only if it has the environment's marker both as its label and in its name.
"""

from __future__ import annotations

from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    EVENTS,
    LEASES,
    NAMESPACES,
    Object,
    at,
    name_of,
    seconds_of,
)
from meshkit_chaos.environments.kinds.kubernetes.lease import LASTING_S, LEASE_NAME, seconds_left
from meshkit_chaos.environments.kinds.kubernetes.levers.scope import PREFIX, in_time, noted
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Duration

NAMESPACE_PREFIX: Final = "meshkit-chaos-run-"
_GONE_WITHIN: Final = Duration(180 * 10**9)


def namespace_of(marker: str) -> str:
    """Return the name of the namespace that is created for the environment with this marker."""
    return NAMESPACE_PREFIX + marker.lower()


async def create_namespace(api: KubeApi, marker: str, *, for_one_run: bool) -> None:
    """Create an environment's namespace. With ``for_one_run``, later runs may delete it once it is abandoned."""
    labels = {f"{PREFIX}marker": marker, f"{PREFIX}lifetime": "run" if for_one_run else "until-env-down"}
    metadata = {"name": namespace_of(marker), "labels": labels, "annotations": {"chaos-mesh.org/inject": "enabled"}}
    await api.create(NAMESPACES.path(), NAMESPACES.new(metadata))


async def delete_namespace(api: KubeApi, marker: str) -> None:
    """Delete an environment's namespace and wait until it is gone. Raises EnvironmentProblem with what blocks it."""
    name = namespace_of(marker)
    last = await api.find(NAMESPACES.path(name=name))
    if last is None:
        return
    if noted(last, "marker") != marker:
        raise EnvironmentProblem(f"namespace {name} does not have this run's label, so it was not deleted")
    await api.delete(NAMESPACES.path(name=name), uid=last["metadata"]["uid"])

    def gone(found: Object | None) -> bool:
        nonlocal last
        last = found
        return found is None

    async with in_time(_GONE_WITHIN, f"namespace {name} was not deleted", lambda: what_keeps(last)):
        await api.until_one(NAMESPACES.path(), name, gone)


def what_keeps(namespace: Object | None) -> str:
    """Return the messages of the status conditions that keep a namespace from being deleted."""
    return "; ".join(one["message"] for one in at(namespace, "status.conditions", ()) if one["status"] == "True")


async def latest_warning(api: KubeApi, namespace: str) -> str:
    """Describe the latest warning event in a namespace, or return "" if there is none.

    Only events show why a pod was never created or a volume never bound.
    """
    warnings = [one for one in await api.items(EVENTS.path(namespace)) if one.get("type") == "Warning"]
    latest = max(warnings, key=lambda one: str(at(one, "lastTimestamp", "")), default=None)
    return f"the last warning, from {at(latest, 'involvedObject.name')}: {at(latest, 'message')}" if latest else ""


async def delete_abandoned(api: KubeApi) -> None:
    """Start deleting the namespaces of crashed runs, whose Leases have expired. This does not wait for the deletion."""
    for namespace in await api.items(NAMESPACES.path(), f"{PREFIX}lifetime=run"):
        name, metadata = name_of(namespace), namespace["metadata"]
        young = api.now() - seconds_of(metadata["creationTimestamp"]) < LASTING_S  # its Lease may not exist yet
        if young or name != namespace_of(noted(namespace, "marker")):
            continue
        if not seconds_left(await api.find(LEASES.path(name, LEASE_NAME)) or {}, api.now()):
            await api.delete(NAMESPACES.path(name=name), uid=metadata["uid"])
