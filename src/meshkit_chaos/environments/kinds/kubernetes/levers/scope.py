"""The shared context of actions on pods: the namespace, its pods, its Lease, and the labels that identify faults."""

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
    """The API client, pods, Lease and timeouts that all actions on one environment's pods share.

    ``action_timeout`` limits how long the cluster may take to carry out an action. ``stop_within`` and ``ready_within`` limit
    how long a member may take to exit and to become ready.
    """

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
        """Return the metadata for a new fault object: a random name, labels, annotations and the Lease as its owner.

        The name is short, because Chaos Mesh builds annotation keys from it.
        """
        labels = {"namespace": self.namespace, "marker": self.marker, "member": member}
        return {
            "name": f"{what}-{secrets.token_hex(4)}",
            "labels": {PREFIX + key: value for key, value in labels.items()},
            "annotations": {PREFIX + key: value for key, value in notes.items()},
            "ownerReferences": [self.lease.owner_reference],
        }

    def helper_metadata(self, what: str, member: str, **notes: str) -> Object:
        """Return the metadata for a new helper pod.

        A helper in another namespace has no owner, because the cluster would treat that owner as gone.
        """
        metadata = self.metadata(what, member, **notes)
        if self.mesh.helper_namespace != self.namespace:
            del metadata["ownerReferences"]
        return metadata

    def selector(self, member: str = "") -> str:
        """Return the label selector for this environment's faults on a member or, without one, all faults in the namespace."""
        return f"{PREFIX}marker={self.marker},{PREFIX}member={member}" if member else f"{PREFIX}namespace={self.namespace}"

    def trouble(self, member: str) -> str:
        """Return the reason why a member's pod is not ready."""
        pod = self.pods.last.get(member)
        return pod.trouble if pod is not None else "it has no pod"


def noted(fault: Object, key: str) -> str:
    """Return the value of one of this tool's labels or annotations on an object, or "" if it is missing."""
    return str({**at(fault, "metadata.labels", {}), **at(fault, "metadata.annotations", {})}.get(PREFIX + key, ""))


@asynccontextmanager
async def in_time(limit: Duration, failure: str, why: Callable[[], str] = str, *, hint: str = "") -> AsyncIterator[None]:
    """Limit the duration of the block, and raise EnvironmentProblem with ``failure`` and ``explain()`` on a timeout.

    If the block is cancelled earlier, the same message is added to the cancellation as a note.
    """
    try:
        async with asyncio.timeout(limit.seconds):
            yield
    except TimeoutError:
        raise EnvironmentProblem(f"{failure} within {limit}: {why()}".removesuffix(": "), hint=hint) from None
    except asyncio.CancelledError as error:
        error.add_note(f"{failure}: {why()}".removesuffix(": "))
        raise


async def side_by_side(work: Iterable[Awaitable[T]]) -> list[T]:
    """Like ``asyncio.gather``, but raise a failure only after all awaitables have finished.

    This ensures that no injection is still in progress when the revert starts.
    """
    results = []
    for result in await asyncio.gather(*work, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
        results.append(result)
    return results
