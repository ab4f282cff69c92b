"""Where Podman's Docker-compatible API differs from Docker's own, and what a run therefore cannot do on Podman."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.plan import InjectNode, Plan

_UNSUPPORTED: Final = {
    "shape": "it ends the helper container that holds the rules when a client detaches",
    "limit-cpu": "its Docker API resets a container's restart policy when a limit changes",
    "limit-memory": "its Docker API resets a container's restart policy when a limit changes",
    "select-version": "its Docker API does not report enough of a container's settings to replace the container",
}


async def to_docker_format(engine: DockerEngine, facts: Mapping[str, Any]) -> dict[str, Any]:
    """Return Podman's ``inspect`` data as Docker would report it, with the additional key ``Podman``."""
    state, config = dict(facts["State"]), dict(facts["HostConfig"])
    if config["PidMode"] == "private":
        config["PidMode"] = ""
    if not state["Running"]:  # Podman reports a container that its policy is about to restart as exited
        native = await engine.get(f"/libpod/containers/{facts['Id']}/json") or {}
        state["StoppedByUser"] = bool(native.get("State", {}).get("StoppedByUser"))
        state["Running"] = state["Restarting"] = _will_restart(state, config["RestartPolicy"], facts["RestartCount"])
    return {**facts, "State": state, "HostConfig": config, "Podman": True}


def _will_restart(state: Mapping[str, Any], policy: Mapping[str, Any], restarts: int) -> bool:
    if state["StoppedByUser"] or state["Error"] or state["Status"] == "created":
        return False
    if policy["Name"] == "on-failure":
        return state["ExitCode"] != 0 and not 0 < policy["MaximumRetryCount"] <= restarts
    return policy["Name"] in {"always", "unless-stopped"}


def describe_faults_beyond_podman(plan: Plan) -> Iterator[str]:
    """Yield a reason for each fault of the plan that Podman cannot inject and revert."""
    for step in (node.step for node in plan.nodes if isinstance(node, InjectNode)):
        for action in _UNSUPPORTED.keys() & CATALOGUE[step.fault].given(step.parameters).levers:
            yield f"the fault {step.fault} does not work on Podman, because {_UNSUPPORTED[action]}: use Docker Engine"


async def require_health_checks_to_run(engine: DockerEngine, checks: Mapping[str, Mapping[str, Any] | None]) -> None:
    """Raise EnvironmentProblem if a service has a health check, in Compose's or Docker's format, that would never run."""
    lowered = {name: {key.lower(): value for key, value in check.items()} for name, check in checks.items() if check}
    names = [name for name, check in lowered.items() if not check.get("disable") and check.get("test") != ["NONE"]]
    if not names or not await engine.is_podman():
        return
    info = await engine.get("/info")
    # Only a build with systemd support has the journald driver.
    if info["CgroupDriver"] != "systemd" or "journald" not in info["Plugins"]["Log"]:
        raise EnvironmentProblem(
            f"the health check of {', '.join(sorted(names))} would never run, because this Podman does not use systemd",
            hint="use your distribution's Podman with systemd, or replace the health check with `ready` in the environment "
            "file, and set `healthcheck: {disable: true}` in the Compose service",
        )
