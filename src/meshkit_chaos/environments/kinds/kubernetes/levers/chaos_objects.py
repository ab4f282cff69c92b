"""The lifecycle of a Chaos Mesh object: create it, wait for injection, delete it, and wait until it is gone.

Its finalizer is never removed, because the fault would then stay in the pod with no object to record it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterable
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, ApiResource, Object, at, name_of
from meshkit_chaos.environments.kinds.kubernetes.levers.scope import MeshScope, in_time, noted
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Duration

_LOOK: Final = "check the pods chaos-controller-manager and chaos-daemon"
_NETEM: Final = "latency, loss, duplication, corruption and reordering need the kernel module sch_netem on every node"


def selecting(namespace: str, pods: Iterable[str]) -> Object:
    """Return the Chaos Mesh spec fields that select these pods.

    Pods are selected by name, never by label, so that a fault affects exactly the pods that the blast radius counted.
    """
    names = sorted(pods)
    assert names, "an empty selector would mean every pod of the namespace"
    return {"mode": "all", "selector": {"namespaces": [namespace], "pods": {namespace: names}}}


def whole_seconds(lasting: Duration) -> str:
    """Format a duration as whole seconds, rounded up, such as ``30s``."""
    return f"{math.ceil(lasting.seconds)}s"


def has_condition(fault: Object | None, name: str) -> bool:
    """Return whether the named status condition of a chaos object is true."""
    return any(one["type"] == name and one["status"] == "True" for one in at(fault, "status.conditions", ()))


def is_injected(fault: Object | None) -> bool:
    """Return whether Chaos Mesh has injected a fault. Older versions report ``AllInjected`` even with no pod selected."""
    return has_condition(fault, "Selected") and has_condition(fault, "AllInjected")


def last_failure(fault: Object | None) -> str:
    """Return Chaos Mesh's error message if its latest attempt on a fault failed, otherwise ""."""
    last = [record["events"][-1] for record in at(fault, "status.experiment.containerRecords", ()) if record.get("events")]
    return next((str(event.get("message", "it failed")) for event in last if event["type"] == "Failed"), "")


def why_not_injected(fault: Object | None) -> str:
    if fault is None:
        return "it was deleted"
    if failure := last_failure(fault):
        return f"{failure} ({_NETEM})" if "tcs" in failure else failure
    if at(fault, "status.conditions") and not has_condition(fault, "Selected"):
        return "Chaos Mesh selected no pod (does the namespace need the annotation chaos-mesh.org/inject=enabled?)"
    return f"Chaos Mesh did not process it ({_LOOK})"


class ChaosObjects:
    """Creates, lists and removes the Chaos Mesh objects of one kind."""

    def __init__(self, scope: MeshScope, resource: ApiResource) -> None:
        self._scope, self._resource = scope, resource
        self._path = resource.path(scope.namespace)
        self._replacing = asyncio.Lock()

    async def of(self, member: str = "") -> list[Object]:
        """List this environment's chaos objects for one member or, without a member, those of every run in the namespace."""
        return await self._scope.api.items(self._path, self._scope.selector(member))

    async def inject(self, metadata: Object, spec: Object) -> None:
        """Create a chaos object, and wait until Chaos Mesh has injected it.

        On a timeout the object is deleted, so that it cannot take effect later. The revert waits until it is gone.
        """
        api, name = self._scope.api, metadata["name"]
        last: Object | None = await api.create(self._path, self._resource.new(metadata, spec=spec))

        def injected(fault: Object | None) -> bool:
            nonlocal last
            last = fault
            return is_injected(fault)

        failure = f"{self._resource.kind} {name} was not injected"
        try:
            async with in_time(self._scope.patience, failure, lambda: why_not_injected(last)):
                await api.until_one(self._path, name, injected)
        except EnvironmentProblem:
            await api.delete(f"{self._path}/{name}")
            raise

    async def remove(self, fault: Object) -> None:
        """Delete a chaos object and wait until it is gone. If Chaos Mesh fails to revert the fault, replace the pod."""
        path = f"{self._path}/{name_of(fault)}"
        await self._scope.api.delete(path)
        try:
            await self._until_gone(fault)
        except EnvironmentProblem:
            async with self._replacing:
                still = await self._scope.api.find(path)
                if still is not None and not (last_failure(still) and await self._replace_pod(still)):
                    raise
            await self._until_gone(fault)

    async def _until_gone(self, fault: Object) -> None:
        failure = f"Chaos Mesh did not revert {self._resource.kind} {name_of(fault)}"
        async with in_time(self._scope.patience, failure, hint=f"{_LOOK}; do not remove the finalizer"):
            await self._scope.api.until_one(self._path, name_of(fault), lambda found: found is None)

    async def _replace_pod(self, fault: Object) -> bool:
        """Delete the pod that has the fault, wait for its replacement, and return whether the pod was replaced.

        Only the original pod is deleted, and only while all other members are ready, so that the revert is not worse than the
        fault.
        """
        scope, member = self._scope, noted(fault, "member")
        pods = await scope.pods.look()
        others_serve = all(other in pods and pods[other].ready for other in scope.pods.members if other != member)
        if (old := pods.get(member)) is None or old.uid != noted(fault, "pod") or not others_serve:
            return False
        await scope.api.delete(PODS.path(scope.namespace, old.name), uid=old.uid)
        async with in_time(
            scope.ends_within + scope.ready_within, f"no new pod was created for {member}", lambda: scope.trouble(member)
        ):
            await scope.pods.until(member, lambda pod: pod is not None and pod.uid != old.uid and pod.ready)
        return True
