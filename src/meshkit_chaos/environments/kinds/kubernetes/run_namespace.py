"""Creates the namespace of a deployed environment, and deletes it with all its contents.

A namespace is deleted only if it has the environment's marker both as its label and in its name.
"""

from __future__ import annotations

from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.actions.action_context import LABEL_PREFIX, fail_after, read_metadata
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import (
    EVENTS,
    LEASES,
    NAMESPACES,
    KubeObject,
    dig,
    name_of,
    parse_timestamp,
)
from meshkit_chaos.environments.kinds.kubernetes.namespace_lock_lease import LEASE_DURATION_S, LEASE_NAME, seconds_until_expiry
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Duration

NAMESPACE_PREFIX: Final = "meshkit-chaos-run-"
_DELETE_TIMEOUT: Final = Duration(180 * 10**9)


def namespace_for_marker(marker: str) -> str:
    """Return the name of the Kubernetes namespace that is created for the environment whose unique id is ``marker``."""
    return NAMESPACE_PREFIX + marker.lower()


async def create_namespace(api: KubeApi, marker: str, *, for_one_run: bool) -> None:
    """Create the Kubernetes namespace for the environment whose unique id is ``marker``.

    With ``for_one_run``, later runs may delete the namespace once it is abandoned.
    """
    labels = {f"{LABEL_PREFIX}marker": marker, f"{LABEL_PREFIX}lifetime": "run" if for_one_run else "until-env-down"}
    metadata = {"name": namespace_for_marker(marker), "labels": labels, "annotations": {"chaos-mesh.org/inject": "enabled"}}
    await api.create(NAMESPACES.path(), NAMESPACES.new(metadata))


async def delete_namespace(api: KubeApi, marker: str) -> None:
    """Delete the Kubernetes namespace of the environment whose unique id is ``marker``, and wait until it is gone.

    Raises EnvironmentProblem with whatever blocks the deletion.
    """
    name = namespace_for_marker(marker)
    last = await api.find(NAMESPACES.path(name=name))
    if last is None:
        return
    if read_metadata(last, "marker") != marker:
        raise EnvironmentProblem(f"namespace {name} does not have this run's label, so it was not deleted")
    await api.delete(NAMESPACES.path(name=name), uid=last["metadata"]["uid"])

    def is_gone(obj: KubeObject | None) -> bool:
        nonlocal last
        last = obj
        return obj is None

    async with fail_after(_DELETE_TIMEOUT, f"namespace {name} was not deleted", lambda: describe_deletion_blockers(last)):
        await api.wait_for_object(NAMESPACES.path(), name, is_gone)


def describe_deletion_blockers(namespace: KubeObject | None) -> str:
    """Return the messages of the status conditions that keep a namespace from being deleted."""
    return "; ".join(
        condition["message"] for condition in dig(namespace, "status.conditions", ()) if condition["status"] == "True"
    )


async def fetch_latest_warning(api: KubeApi, namespace: str) -> str:
    """Describe the latest warning event in a namespace, or return "" if there is none.

    Only events show why a pod was never created or a volume never bound.
    """
    warnings = [event for event in await api.items(EVENTS.path(namespace)) if event.get("type") == "Warning"]
    latest = max(warnings, key=lambda event: str(dig(event, "lastTimestamp", "")), default=None)
    return f"the last warning, from {dig(latest, 'involvedObject.name')}: {dig(latest, 'message')}" if latest else ""


async def delete_abandoned_namespaces(api: KubeApi) -> None:
    """Start deleting the namespaces of crashed runs, whose Leases have expired. This does not wait for the deletion."""
    for namespace in await api.items(NAMESPACES.path(), f"{LABEL_PREFIX}lifetime=run"):
        name, metadata = name_of(namespace), namespace["metadata"]
        young = api.now() - parse_timestamp(metadata["creationTimestamp"]) < LEASE_DURATION_S  # its Lease may not exist yet
        if young or name != namespace_for_marker(read_metadata(namespace, "marker")):
            continue
        if not seconds_until_expiry(await api.find(LEASES.path(name, LEASE_NAME)) or {}, api.now()):
            await api.delete(NAMESPACES.path(name=name), uid=metadata["uid"])
