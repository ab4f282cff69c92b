"""Tries the helper image on the members' nodes, in short-lived pods.

This comes before the first ephemeral container, which would try to pull a wrong image for as long as the member's pod exists.
"""

import secrets
import sys
from collections.abc import Collection, Iterable
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import LABEL_PREFIX, gather_all
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import (
    JOB_LABEL,
    container_state,
    describe_state,
    wait_for_container,
)
from meshkit_chaos.environments.kinds.kubernetes.injector.limit_ranges import create_within_limits
from meshkit_chaos.environments.kinds.kubernetes.injector.manifests import build_image_check
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.environments.link_rules.rules import QDISCS_BY_FAULT
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import PUBLIC_HELPER_IMAGE, KubernetesSettings

_IMAGE_HINT: Final = f"set `helper_image` to an image that the nodes can pull, such as {PUBLIC_HELPER_IMAGE}"
_missing: Final[dict[tuple[str, str, str, bool], frozenset[str]]] = {}
"""The results so far by cluster, image, node and kind of check, so that planning many scenarios starts each pod once."""


def has_run_image(pod: MemberPod, image: str) -> bool:
    """Return whether a helper with this image has already run in a pod."""
    added = (one["name"] for one in dig(pod.raw, "spec.ephemeralContainers", ()) if one["image"] == image)
    states = (container_state(pod.raw, name) for name in added)
    return any("running" in state or dig(state, "terminated.reason") in {"Completed", "Error"} for state in states)


async def find_image_problems(
    api: KubeApi, mesh: KubernetesSettings, pods: Iterable[MemberPod], faults: Collection[str]
) -> list[str]:
    """Return what the image or the nodes' kernels lack for these faults. Raises EnvironmentProblem if the image cannot run."""
    queues = any(fault in QDISCS_BY_FAULT for fault in faults)
    keys = {(api.connection.context.cluster.server, mesh.helper_image, pod.node, queues): pod for pod in pods if pod.running}
    if new := [key for key in keys if key not in _missing]:
        sys.stderr.write(f"checking {mesh.helper_image} on {', '.join(sorted(keys[key].node for key in new))} …\n")
        _missing.update(zip(new, await gather_all(_check(api, mesh, keys[key], queues=queues) for key in new), strict=True))
    problems = []
    for fault in (fault for fault in faults if "shape" in CATALOGUE[fault].pulls):
        for feature in ("nft", "tc", *QDISCS_BY_FAULT.get(fault, ())):
            if nodes := ", ".join(sorted(pod.node for key, pod in keys.items() if feature in _missing[key])):
                place = f"the image {mesh.helper_image}" if feature in {"nft", "tc"} else f"the kernel of {nodes}"
                problems.append(f"the fault {fault} needs {feature}, which {place} lacks")
    return problems


def lacks_python(image: str) -> bool:
    """Return whether a check has found that an image has no Python."""
    return any("python3" in missing for key, missing in _missing.items() if key[1] == image)


async def _check(api: KubeApi, mesh: KubernetesSettings, beside: MemberPod, *, queues: bool) -> frozenset[str]:
    """Run the check on a member's node, and return the missing features. None are known if the pod is not admitted."""
    labels = {f"{LABEL_PREFIX}namespace": mesh.namespace, JOB_LABEL: "check"}
    metadata = {"name": f"meshkit-chaos-check-{secrets.token_hex(4)}", "labels": labels}
    manifest = build_image_check(metadata, mesh.helper_image, beside, queues=queues)
    path, container = PODS.path(mesh.namespace, name_of(manifest)), manifest["spec"]["containers"][0]["name"]
    try:
        await create_within_limits(api, PODS.path(mesh.namespace), manifest)
    except ApiRefusal as error:
        sys.stderr.write(f"warning: the image cannot be checked on {beside.node}: {error.said}\n")
        return frozenset()
    try:
        state = await wait_for_container(api, mesh.namespace, name_of(manifest), container, until="terminated")
        if dig(state, "waiting.message") or dig(state, "terminated.reason") in {"StartError", "Error"}:
            message = f"the helper image {mesh.helper_image} does not run on {beside.node}: {describe_state(state)}"
            raise EnvironmentProblem(message, hint=_IMAGE_HINT)
        lines = (await api.log(path, {})).decode(errors="replace").splitlines()
        return frozenset(line.removeprefix("lacks ") for line in lines)
    finally:
        await api.delete(path)
