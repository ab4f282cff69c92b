"""Creates the namespace of a deployed environment, and deletes it with all its contents.

A namespace is deleted only if it has the environment's marker both as its label and in its name.
"""

import asyncio
import sys
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import (
    LABEL_PREFIX,
    fail_after,
    gather_all,
    read_metadata,
)
from meshkit_chaos.environments.kinds.kubernetes.actions.node_drain import cordoned_nodes, uncordon
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    EVENTS,
    LEASES,
    NAMESPACES,
    KubeObject,
    dig,
    name_of,
    parse_timestamp,
)
from meshkit_chaos.environments.kinds.kubernetes.lease import (
    LEASE_DURATION_S,
    LEASE_NAME,
    notes_of,
    seconds_until_expiry,
)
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
    await _start_deletion(api, last)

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


async def _start_deletion(api: KubeApi, namespace: KubeObject) -> None:
    """Uncordon the run's nodes first, because the namespace's Lease is the only record of them."""
    await uncordon(api, cordoned_nodes(notes_of(await api.find(LEASES.path(name_of(namespace), LEASE_NAME)))))
    await api.delete(NAMESPACES.path(name=name_of(namespace)), uid=namespace["metadata"]["uid"])


async def _list_run_namespaces(api: KubeApi, lifetime: str = "run") -> list[KubeObject]:
    listed = await api.items(NAMESPACES.path(), f"{LABEL_PREFIX}lifetime={lifetime}")
    return [one for one in listed if name_of(one) == namespace_for_marker(read_metadata(one, "marker"))]


async def _held_until(api: KubeApi, namespace: KubeObject) -> float:
    """Return the time at which a namespace counts as abandoned. A new namespace may have no Lease yet."""
    lease, now = await api.find(LEASES.path(name_of(namespace), LEASE_NAME)), api.now()
    created = parse_timestamp(namespace["metadata"]["creationTimestamp"])
    left = seconds_until_expiry(lease or {}, now)
    return max(created + LEASE_DURATION_S, now + left if left else 0)


async def delete_abandoned_namespaces(api: KubeApi) -> None:
    """Start deleting the namespaces of crashed runs, whose Leases have expired. This does not wait for the deletion."""
    for namespace in await _list_run_namespaces(api):
        if await _held_until(api, namespace) <= api.now():
            try:
                await _start_deletion(api, namespace)
                sys.stderr.write(f"deleting the namespace {name_of(namespace)} of a dead run\n")
            except ApiRefusal as error:  # this account may not be allowed to uncordon nodes
                sys.stderr.write(f"warning: a dead run left the namespace {name_of(namespace)}: {error.message}\n")


async def recover_abandoned_namespaces(api: KubeApi) -> dict[str, tuple[str, ...]]:
    """Delete the namespaces of crashed runs, and return what remains of each. A run that renews its Lease is left alone."""
    results: dict[str, tuple[str, ...]] = {}

    async def recover(namespace: KubeObject) -> None:
        name, until = name_of(namespace), await _held_until(api, namespace)
        sys.stderr.write(f"checking whether the run in namespace {name} is alive …\n")
        while (latest := await _held_until(api, namespace)) > api.now():
            if latest > until + 1:
                return
            await asyncio.sleep(1)
        if read_metadata(namespace, "lifetime") != "run":
            if await api.find(LEASES.path(name, LEASE_NAME)):
                advice = f"recover with a copy of its file that has `namespace: {name}` instead of `deploy`"
                results[name] = (f"a run died in this namespace, which `env up` created: {advice}",)
            return
        try:
            await delete_namespace(api, read_metadata(namespace, "marker"))
            results[name] = ()
        except EnvironmentProblem as error:
            results[name] = (error.with_hint,)

    await gather_all(map(recover, await _list_run_namespaces(api) + await _list_run_namespaces(api, "until-env-down")))
    return results
