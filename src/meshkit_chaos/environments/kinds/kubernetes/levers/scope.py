"""What all levers work with: one namespace, its members' pods, its Lease, and the labels by which faults are found."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final, TypeVar

from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import Object, at
from meshkit_chaos.environments.kinds.kubernetes.lease import NamespaceLease
from meshkit_chaos.environments.kinds.kubernetes.pods import WorkloadPods
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.scenario.kinds.kubernetes.settings import KubernetesMesh
from meshkit_chaos.slo import Duration

PREFIX: Final = "meshkit-chaos/"
T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class MeshScope:
    """``patience``: for the cluster to do what a lever asks. ``ends_within`` and ``ready_within``: for a member."""

    api: KubeApi
    mesh: KubernetesMesh
    pods: WorkloadPods
    lease: NamespaceLease
    marker: str
    patience: Duration
    ends_within: Duration
    ready_within: Duration

    @property
    def namespace(self) -> str:
        return self.mesh.namespace

    def metadata(self, what: str, member: str, **notes: str) -> Object:
        """Of a new fault. Its name is short because Chaos Mesh makes keys of annotations from it."""
        labels = {"namespace": self.namespace, "marker": self.marker, "member": member}
        return {
            "name": f"{what}-{secrets.token_hex(4)}",
            "labels": {PREFIX + key: value for key, value in labels.items()},
            "annotations": {PREFIX + key: value for key, value in notes.items()},
            "ownerReferences": [self.lease.owner_reference],
        }

    def helper_metadata(self, what: str, member: str, **notes: str) -> Object:
        """Of a new helper pod. It has no owner in another namespace, because the cluster would treat that owner as gone."""
        metadata = self.metadata(what, member, **notes)
        if self.mesh.helper_namespace != self.namespace:
            del metadata["ownerReferences"]
        return metadata

    def selector(self, member: str = "") -> str:
        """This environment's faults on one member; without one, those of every run in the namespace."""
        return f"{PREFIX}marker={self.marker},{PREFIX}member={member}" if member else f"{PREFIX}namespace={self.namespace}"

    def trouble(self, member: str) -> str:
        pod = self.pods.last.get(member)
        return pod.trouble if pod is not None else "it has no pod"


def noted(fault: Object, key: str) -> str:
    """A label or an annotation that ``MeshScope.metadata`` gave it."""
    return str({**at(fault, "metadata.labels", {}), **at(fault, "metadata.annotations", {})}.get(PREFIX + key, ""))


@asynccontextmanager
async def in_time(limit: Duration, failure: str, why: Callable[[], str] = str, *, hint: str = "") -> AsyncIterator[None]:
    """Raises EnvironmentProblem once the time is over. Whoever cancels it earlier finds the same words as a note."""
    try:
        async with asyncio.timeout(limit.seconds):
            yield
    except TimeoutError:
        raise EnvironmentProblem(f"{failure} within {limit}: {why()}".removesuffix(": "), hint=hint) from None
    except asyncio.CancelledError as error:
        error.add_note(f"{failure}: {why()}".removesuffix(": "))
        raise


async def side_by_side(work: Iterable[Awaitable[T]]) -> list[T]:
    """As ``gather``, but a failure is raised only when all have ended: nothing may go on injecting behind the undo's back."""
    results = []
    for result in await asyncio.gather(*work, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
        results.append(result)
    return results
