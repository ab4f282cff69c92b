"""Checks that a pod has room for helpers. They count towards its memory limit, so their start could OOM-kill the member."""

import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, gather_all
from meshkit_chaos.environments.kinds.kubernetes.actions.usage import PodMeters
from meshkit_chaos.environments.kinds.kubernetes.checks.preflight import explain_cannot_meter
from meshkit_chaos.environments.kinds.kubernetes.checks.problems import possible_targets
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import dig, parse_quantity
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.environments.risks import Risk, require_accepted
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.plan import Plan
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings

HELPER_MEMORY_MIB: Final = 20


def _memory_limit(pod: MemberPod) -> int:
    """Return the limit of a whole pod in bytes, or 0 if it has none."""
    sidecars = (one for one in dig(pod.raw, "spec.initContainers", ()) if one.get("restartPolicy") == "Always")
    limits = [dig(one, "resources.limits.memory") for one in (*pod.raw["spec"]["containers"], *sidecars)]
    if own := dig(pod.raw, "spec.resources.limits.memory"):
        limits = [own]
    return int(sum(map(parse_quantity, limits))) if all(limits) else 0


def _find_limited_pods(pods: Mapping[str, MemberPod], plan: Plan) -> dict[str, MemberPod]:
    """Return the pods with a memory limit that may get a helper, each by one of its members."""
    hosts: dict[str, MemberPod] = {}
    for step in fault_steps(plan.scenario.steps):
        if actions := {"shape", "kill", "pause"}.intersection(CATALOGUE[step.fault].given(step.parameters).pulls):
            hosts |= pods if "shape" in actions else possible_targets(step, plan, pods)
    return dict({pod.uid: (name, pod) for name, pod in hosts.items() if pod.running and _memory_limit(pod)}.values())


def _unmeasured_memory(pod_names: Iterable[str], reason: str) -> Risk:
    return Risk(
        "unmeasured-memory",
        f"with less than {HELPER_MEMORY_MIB} MiB free, a helper can get a member OOM-killed, and the free memory of "
        f"{', '.join(sorted(pod_names))} cannot be measured: {reason or 'the measuring pod sent no reading'}",
    )


async def find_memory_risks(
    api: KubeApi, mesh: KubernetesSettings, pods: Mapping[str, MemberPod], plans: Sequence[Plan]
) -> list[Risk]:
    """Return the risk that ``require_memory_for_helpers`` would find, as far as a dry run shows it."""
    names = {pod.name for plan in plans for pod in _find_limited_pods(pods, plan).values()} if mesh.helper_image else set()
    return [_unmeasured_memory(names, reason)] if names and (reason := await explain_cannot_meter(api, mesh)) else []


async def require_memory_for_helpers(scope: ActionContext, plan: Plan) -> None:
    """Raise EnvironmentProblem if a pod is too close to its limit, or if it cannot be measured and that is not accepted."""
    if not (pods := _find_limited_pods(scope.pods.last, plan)):
        return
    sys.stderr.write("checking that the pods have enough memory for the helpers …\n")
    meters, unmeasured = PodMeters(scope), []
    try:
        readings = await gather_all(meters.start(name, pod) for name, pod in pods.items())
    finally:
        await meters.stop()
    for pod, meter in zip(pods.values(), readings, strict=True):
        if meter.latest is None:
            unmeasured.append(pod.name)
            continue
        statuses = (*dig(pod.raw, "status.initContainerStatuses", ()), *dig(pod.raw, "status.containerStatuses", ()))
        used = sum(meter.latest.working_set(one.get("containerID", "").rpartition("//")[2]) for one in statuses)
        if (free := max(0, _memory_limit(pod) - used) // 2**20) < HELPER_MEMORY_MIB:
            raise EnvironmentProblem(
                f"pod {pod.name} has only {free} MiB left under its memory limit, so a helper could get the member OOM-killed",
                hint=f"raise the limit until {HELPER_MEMORY_MIB} MiB are free, or use `stop`, which needs no helper",
            )
    if unmeasured:
        require_accepted([_unmeasured_memory(unmeasured, await explain_cannot_meter(scope.api, scope.mesh))], plan.environment)
