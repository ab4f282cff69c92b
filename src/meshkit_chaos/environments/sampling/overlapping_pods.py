"""Samples the second pod that a member has while a Deployment replaces it."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager
from typing import Protocol, runtime_checkable

from msgspec import UNSET, UnsetType, structs

from meshkit_chaos.verdict.journal.sample_store import Sample
from meshkit_chaos.verdict.journal.samples import OverlappingPod

SampleMember = Callable[[str], Awaitable[tuple[Sequence[Sample], str]]]
"""A function that returns a member's samples, and the reason if the tool could not take them."""


@runtime_checkable
class HasOverlappingPods(Protocol):
    """An environment in which a member's replacement can start before its predecessor has exited."""

    def overlapping_pods(self) -> tuple[OverlappingPod, ...]:
        """Return the pods that currently run beside a member, without samples."""
        ...

    def redirect_to(self, pod: OverlappingPod) -> AbstractContextManager[None]:
        """Send the current task's requests for the pod's member to that pod."""
        ...


class OverlapRound:
    """The samples of overlapping pods in one scrape or probe round. Create it before the members are sampled."""

    def __init__(self, environment: HasOverlappingPods) -> None:
        self._environment, self._pods = environment, environment.overlapping_pods()
        self._sampled: dict[OverlappingPod, OverlappingPod] = {}

    @property
    def complete(self) -> bool:
        return len(self._sampled) == len(self._pods)

    async def collect(self, sample: SampleMember) -> None:
        async def sample_pod(pod: OverlappingPod) -> None:
            with self._environment.redirect_to(pod):
                samples, doubt = await sample(pod.member)
            finite = tuple(one for one in samples if math.isfinite(one[1]))
            self._sampled[pod] = structs.replace(pod, samples=finite, doubt=doubt)

        await asyncio.gather(*map(sample_pod, self._pods))

    def result(self) -> tuple[OverlappingPod, ...] | UnsetType:
        """Return the pods with their samples, once the members have responded.

        If a pod became the member during the round, the member's sample may be from that pod too, so it must not count twice.
        """
        pods = {pod: pod for pod in self._environment.overlapping_pods()}
        for pod, sampled in self._sampled.items():
            unchanged = pod.outgoing or pod in pods
            pods[pod] = sampled if unchanged else structs.replace(pod, doubt="it became the member during the sample")
        return tuple(pods.values()) or UNSET
