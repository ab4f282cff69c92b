"""What faults require of the Docker Engine: the helper image, and a kernel with nftables, htb and netem."""

import sys
from collections.abc import Iterator, Mapping
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.tools import capture_output
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine, build_docker_env
from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_BUILD_CONTEXT, NETWORK_ADMIN_OPTIONS
from meshkit_chaos.environments.kinds.compose.project.runner import IMAGE_TIMEOUT_S
from meshkit_chaos.environments.link_rules.rules import QDISCS_BY_FAULT
from meshkit_chaos.faults import CATALOGUE, LeverName
from meshkit_chaos.plan import InjectNode, Plan
from meshkit_chaos.scenario.environment_kinds.compose.settings import HELPER_IMAGE

_FEATURE_TESTS: Final = {
    "nftables": "nft add table inet trial",
    "htb": "tc qdisc replace dev lo root handle 1: htb",
    "netem": "tc qdisc replace dev lo root handle 2: netem",
}


def list_network_faults(plan: Plan) -> list[str]:
    """Return the names of the network faults that the plan injects."""
    faults = dict.fromkeys(node.step.fault for node in plan.nodes if isinstance(node, InjectNode))
    return [fault for fault in faults if "shape" in CATALOGUE[fault].pulls]


def uses_action(plan: Plan, action: LeverName) -> bool:
    """Return whether a fault of the plan needs an action (lever) for its injection or its revert."""
    steps = (node.step for node in plan.nodes if isinstance(node, InjectNode))
    return any(action in CATALOGUE[step.fault].given(step.parameters).levers for step in steps)


def may_stop_through_docker(plan: Plan) -> bool:
    """Return whether a custom action, or a system that fences its members, may stop a container as its owner would."""
    steps = (node.step for node in plan.nodes if isinstance(node, InjectNode))
    return uses_action(plan, "named-lever") or bool(plan.environment.may_exit) or any(step.may_exit for step in steps)


def affects_everyone(plan: Plan) -> bool:
    """Return whether a network fault of the plan also affects the services that the environment file does not list."""
    steps = (node.step for node in plan.nodes if isinstance(node, InjectNode))
    return any(CATALOGUE[step.fault].completed(step.parameters).get("links") == "everyone" for step in steps)


def describe_unsupported_faults(plan: Plan, missing: Mapping[str, str]) -> Iterator[str]:
    """Yield a reason for each network fault of the plan that needs a ``missing`` kernel feature.

    ``missing`` is the result of ``find_missing_kernel_features``.
    """
    for fault in list_network_faults(plan):
        if feature := next((feature for feature in ("nftables", *QDISCS_BY_FAULT.get(fault, ())) if feature in missing), None):
            yield f"the fault {fault} needs {feature} in the kernel of the Docker Engine, and {missing[feature]}"


def print_progress(line: str) -> None:
    sys.stderr.write(f"{line} …\n")


async def prepare_helper_image(engine: DockerEngine, image: str, plan: Plan, *, persistent: bool) -> None:
    """Get the helper image if the plan signals single processes. Raises EnvironmentProblem.

    CPU limits, and restarts in a ``persistent`` environment, may need the image for their revert, but can run without it.
    """
    risks = {
        "restarted members may get other addresses": persistent and uses_action(plan, "start"),
        "a CPU limit may be lifted late": uses_action(plan, "limit-cpu"),
    }
    if uses_action(plan, "hit-process"):
        await ensure_helper_image(engine, image)
    elif risk := " and ".join(text for text, applies in risks.items() if applies):
        try:
            await ensure_helper_image(engine, image)
        except EnvironmentProblem as error:
            sys.stderr.write(f"warning: {risk}, because {error.with_hint}\n")


async def ensure_helper_image(engine: DockerEngine, image: str) -> None:
    """Make sure that Docker has the image of the helper containers.

    The default image is built, and a custom image is pulled. Raises EnvironmentProblem.
    """
    if await engine.get(f"/images/{image}/json") is not None:
        return
    action, args = (
        ("building", ("build", f"--tag={image}", str(HELPER_BUILD_CONTEXT)))
        if image == HELPER_IMAGE
        else ("pulling", ("pull", "--", image))
    )
    print_progress(f"{action} {image}, the image of the helper containers")
    try:
        await capture_output(
            ("docker", *args), what=f"{action} {image}", env=build_docker_env(engine.variables), within_s=IMAGE_TIMEOUT_S
        )
    except EnvironmentProblem as error:
        raise EnvironmentProblem(error.message, hint="set compose.helper_image to an image that has sh, nft and tc") from error


async def find_missing_kernel_features(engine: DockerEngine, image: str) -> dict[str, str]:
    """Test nftables, htb and netem in an isolated helper container, and return the error of each that fails.

    This uses ``docker run``, which continues if this process is killed: the Docker Engine never removes a container that was
    created but not started. Raises EnvironmentProblem.
    """
    script = "; ".join(f"said=$({line} 2>&1) || echo {feature} $said" for feature, line in _FEATURE_TESTS.items())
    argv = ("docker", "run", "--rm", "--network=none", *NETWORK_ADMIN_OPTIONS, "--", image, "-fc", script)
    env = build_docker_env(engine.variables)
    output = await capture_output(argv, what=f"the helper container ({image})", env=env, must_finish=True)
    failed = (line.partition(" ") for line in output.decode(errors="replace").splitlines())
    return {feature: f"the helper container ({image}) reported: {message[:200]}" for feature, _, message in failed}
