"""Checks of whether a scenario's ``upgrade`` and ``rollout`` steps are possible and allowed."""

from collections.abc import Iterable, Iterator
from typing import Final

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.faults.builtin.upgrade import ROLLOUT, UPGRADE, is_done_by_controller, target_version
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.plan.nodes import InjectNode, Node
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment.settings import UNCHANGED
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.scenario.model import PlanRejection, Scenario
from meshkit_chaos.slo import Duration

UPGRADE_RISK: Final = "the new version may convert the members' data, after which the old version cannot be restored"

RESTORED_MEMBER_WATCH: Final = Duration(5 * 10**9)
RESTORED_SYSTEM_WATCH: Final = Duration(15 * 10**9)
"""How long each restored member, and then all of them, must stay up. A member may be ready before it has read its data."""


def has_upgrade(scenario: Scenario) -> bool:
    """Return whether a scenario has an ``upgrade`` step, so that its members begin with the old version."""
    return any(step.fault == UPGRADE.kind for step in fault_steps(scenario.steps))


def readiness_limit(scenario: Scenario, environment: EnvironmentDescription) -> Duration:
    """Return how long a run waits for a member that has stopped being ready during an upgrade."""
    return max(scenario.rollback.within, environment.ready.within) if environment.ready else scenario.rollback.within


def upgrade_nodes(nodes: Iterable[Node]) -> list[InjectNode]:
    """Return the nodes that each move one member, or one workload, to another version."""
    return [node for node in nodes if isinstance(node, InjectNode) and node.step.fault == UPGRADE.kind]


def find_upgrade_rejections(nodes: tuple[Node, ...], environment: EnvironmentDescription) -> Iterator[PlanRejection]:
    """Yield the first reason, if any, why the planned upgrades are impossible."""
    kind, upgrades = kind_of(environment), upgrade_nodes(nodes)
    rollouts = (node.step for node in nodes if isinstance(node, InjectNode) and node.step.fault == ROLLOUT.kind)
    if not kind.virtual and (
        step := next((rollout for rollout in rollouts if not is_done_by_controller(rollout.parameters)), None)
    ):
        reason = "rollout needs all members of a Kubernetes Deployment as its targets, and no `between`"
        hint = "to replace members one at a time, use the fault rolling-restart"
        yield PlanRejection(step=step.id, key="target", reason=reason, hint=hint)
    elif upgrades and not (environment.upgrade or kind.virtual):
        if not (keys := kind.version_keys(environment)):
            hint = "use an environment of kind `process`, `compose` or `kubernetes`"
        elif kind.deploys_system(environment):
            hint = f"add `upgrade: {{from: {'{image: IMAGE}' if 'image' in keys else 'last-release'}}}` to {environment.path}"
        else:
            hint = f"add `upgrade: {{to: {{image: IMAGE}}}}` to {environment.path}"
        yield PlanRejection(step=upgrades[0].step.id, key="fault", reason="the environment has no second version", hint=hint)
    elif upgrades and (rejection := _check_order(nodes) or _check_versions(upgrades)):
        yield rejection


def _check_order(nodes: tuple[Node, ...]) -> PlanRejection | None:
    """Reject upgrades in parallel branches, where the version of a member would depend on timing."""
    numbers = {node.id: number for number, node in enumerate(upgrade_nodes(nodes), start=1)}
    done: dict[str, int] = {}
    for node in nodes:
        done[node.id] = max((done.get(name, 0) for name in node.after), default=0) + (node.id in numbers)
        if isinstance(node, InjectNode) and done[node.id] < numbers.get(node.id, 0):
            reason = "two upgrade steps cannot run in parallel"
            return PlanRejection(step=node.step.id, key="fault", reason=reason, hint="put them in the same branch")
    return None


def _check_versions(upgrades: Iterable[InjectNode]) -> PlanRejection | None:
    """Reject a step that has too few members left to move."""
    versions: dict[str, str] = {}
    for node in upgrades:
        members, version = node.step.target.names, target_version(node.step.parameters)
        if member := next((member for member in members if versions.get(member, "old") == version), ""):
            return PlanRejection(
                step=node.step.id,
                key="target",
                reason=f"too few members are left to move: {member} already runs the {version} version at this step",
                hint="members begin with the old version, and `share: 100%` selects all that run the other version",
            )
        versions |= dict.fromkeys(members, version)
    return None


def require_upgrade_permission(
    scenarios: Iterable[Scenario], running: EnvironmentDescription, *, allowed: bool, environment_id: str = ""
) -> None:
    """Raise CannotRun if a scenario upgrades a system that is already running, and that is impossible or not allowed."""
    scenarios, environment_id = tuple(scenarios), environment_id or running.name
    rollouts = ", ".join(one.id for one in scenarios if any(step.fault == ROLLOUT.kind for step in fault_steps(one.steps)))
    if rollouts and not allowed and kind_of(running).rollout_groups(running):
        raise CannotRun(
            f"{rollouts} would change a Deployment of {environment_id}, which this run did not deploy",
            hint="add --allow-upgrade; the new pods get the current image of their tag, and the current ConfigMaps and Secrets",
        )
    names = ", ".join(scenario.id for scenario in scenarios if has_upgrade(scenario))
    if not names or not running.upgrade:
        return
    if running.upgrade.old != UNCHANGED:
        raise CannotRun(
            f"{names} must begin with the version in `upgrade.from`, but {environment_id} is already running another one",
            hint=f"run with --env {running.path}, or start the old version and name the new one in `upgrade.to`",
        )
    if not allowed:
        raise CannotRun(
            f"{names} would upgrade {environment_id}, which this run did not deploy",
            hint=f"add --allow-upgrade; {UPGRADE_RISK}",
        )
