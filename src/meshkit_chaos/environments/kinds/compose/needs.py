"""What network faults require of the Docker Engine: the helper image, and a kernel with nftables, htb and netem."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from meshkit_chaos.environments.kinds.compose.engine import DockerEngine
from meshkit_chaos.environments.kinds.compose.link_helpers import RECIPE
from meshkit_chaos.environments.kinds.compose.programs import variables_for
from meshkit_chaos.environments.kinds.compose.project import IMAGE_WITHIN_S
from meshkit_chaos.environments.tool_output import output_of
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.plan import InjectNode, Plan
from meshkit_chaos.scenario.kinds.compose.settings import HELPER_IMAGE

_TRIALS: Final = {
    "nftables": "nft add table inet trial",
    "htb": "tc qdisc replace dev lo root handle 1: htb",
    "netem": "tc qdisc replace dev lo root handle 2: netem",
}
QUEUES_OF: Final = {"bandwidth": ("htb",)} | dict.fromkeys(
    ("latency", "duplication", "reordering", "corruption"), ("htb", "netem")
)
"""The queueing disciplines that each fault needs in addition to nftables."""
_CONFINED: Final = (
    "--network=none",
    "--cap-drop=ALL",
    "--cap-add=NET_ADMIN",
    "--security-opt=no-new-privileges",
    "--read-only",
)


def link_faults(plan: Plan) -> list[str]:
    """Return the names of the network faults that the plan injects."""
    faults = dict.fromkeys(node.step.fault for node in plan.nodes if isinstance(node, InjectNode))
    return [fault for fault in faults if "shape" in CATALOGUE[fault].pulls]


def impossible_faults(plan: Plan, missing: Mapping[str, str]) -> Iterator[str]:
    """Yield a reason for each network fault of the plan that needs a ``missing`` kernel feature.

    ``missing`` is the result of ``find_missing_kernel_features``.
    """
    for fault in link_faults(plan):
        if part := next((part for part in ("nftables", *QUEUES_OF.get(fault, ())) if part in missing), None):
            yield f"the fault {fault} needs {part} in the kernel of the Docker Engine, and {missing[part]}"


async def fetch_helper(engine: DockerEngine, image: str, say: Callable[[str], None]) -> None:
    """Build the default helper image or pull a custom one, unless the Engine has it. Raises EnvironmentProblem."""
    if await engine.get(f"/images/{image}/json") is not None:
        return
    doing, words = (
        ("building", ("build", f"--tag={image}", str(RECIPE))) if image == HELPER_IMAGE else ("pulling", ("pull", "--", image))
    )
    say(f"{doing} {image}, which injects network faults")
    try:
        await output_of(
            ("docker", *words), what=f"{doing} {image}", env=variables_for(engine.variables), within_s=IMAGE_WITHIN_S
        )
    except EnvironmentProblem as error:
        raise EnvironmentProblem(error.message, hint="set compose.helper_image to an image that has sh, nft and tc") from error


async def missing_in_kernel(engine: DockerEngine, image: str) -> dict[str, str]:
    """Test nftables, htb and netem in an isolated helper container, and return the error of each that fails.

    This uses ``docker run``, which continues if this process is killed: the Engine never removes a container that was created
    but not started. Raises EnvironmentProblem.
    """
    script = "; ".join(f"said=$({line} 2>&1) || echo {part} $said" for part, line in _TRIALS.items())
    argv = ("docker", "run", "--rm", *_CONFINED, "--user=0", "--entrypoint=sh", "--", image, "-fc", script)
    printed = await output_of(argv, what=f"the helper container ({image})", env=variables_for(engine.variables))
    failed = (line.partition(" ") for line in printed.decode(errors="replace").splitlines())
    return {part: f"the helper container ({image}) reported: {said[:200]}" for part, _, said in failed}
