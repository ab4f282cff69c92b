"""What a Deployment's strategy means for a rollout: how many pods are added, and how many can be down at once."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import WORKLOADS, KubeObject, dig
from meshkit_chaos.faults.upgrade import is_done_by_controller
from meshkit_chaos.plan import InjectNode, Plan
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings, MemberGroup

_DEFAULT_SHARE: Final = "25%"


@dataclass(frozen=True, slots=True)
class Strategy:
    """A Deployment's strategy, with its limits as numbers of pods."""

    name: str
    surge: int
    unavailable: int
    is_paused: bool

    @classmethod
    def of(cls, deployment: KubeObject) -> Strategy:
        """Resolve percentages as the controller does: the surge is rounded up, and the unavailable pods are rounded down."""
        replicas, is_paused = dig(deployment, "spec.replicas", 1), bool(dig(deployment, "spec.paused"))
        if dig(deployment, "spec.strategy.type") == "Recreate":
            return cls("Recreate", 0, replicas, is_paused)

        def count(key: str) -> float:
            limit = str(dig(deployment, "spec.strategy.rollingUpdate", {}).get(key, _DEFAULT_SHARE))
            return int(limit[:-1]) * replicas / 100 if limit.endswith("%") else int(limit)

        surge, unavailable = math.ceil(count("maxSurge")), min(math.floor(count("maxUnavailable")), replicas)
        return cls("RollingUpdate", surge, unavailable if surge or unavailable else 1, is_paused)

    def __str__(self) -> str:
        return f"{self.name}, which adds up to {self.surge} and takes down up to {self.unavailable} of its pods at once"


def find_rolled_out_groups(mesh: KubernetesSettings, plans: Iterable[Plan]) -> Iterator[MemberGroup]:
    """Yield the Deployments whose controller replaces their pods in these plans."""
    steps = (node.step for plan in plans for node in plan.nodes if isinstance(node, InjectNode))
    yield from dict.fromkeys(mesh.group_of(step.target.names[0]) for step in steps if is_done_by_controller(step.parameters))


async def fetch_strategies(api: KubeApi, mesh: KubernetesSettings, plans: Iterable[Plan]) -> dict[MemberGroup, Strategy]:
    """Return the strategy of each Deployment that these plans roll out."""
    paths = {one: WORKLOADS[one.kind].path(mesh.namespace, one.workload) for one in find_rolled_out_groups(mesh, plans)}
    return {group: Strategy.of(await api.get(path)) for group, path in paths.items()}


def find_strategy_problems(strategies: Mapping[MemberGroup, Strategy], plan: Plan) -> Iterator[str]:
    """Yield the reasons why a plan cannot roll these Deployments out."""
    for group, strategy in strategies.items():
        if strategy.is_paused:
            yield f"{group.label} is paused, so it cannot roll out: resume it"
        if strategy.unavailable > plan.blast_radius:
            yield (
                f"the strategy of {group.label} is {strategy}, but the blast radius is {plan.blast_radius}: set blast_radius: "
                f"{{members: {strategy.unavailable}}} in the scenario"
            )
