"""The capabilities of a Kubernetes environment, as determined from its file.

The cluster itself is checked for missing features before each run.
"""

from collections.abc import Collection
from typing import Final

from msgspec import structs

from meshkit_chaos.faults import ConditionName, LeverName, LinkPolicy
from meshkit_chaos.faults.link_policy import container_policy_limitation
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kind import LIFECYCLE_LEVERS, LINK_LEVERS, EnvironmentKind
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import (
    IMAGE_PULL_TIMEOUT,
    POD_TEMPLATES,
    PUBLIC_HELPER_IMAGE,
    KubernetesSettings,
    kubernetes_settings_of,
    with_member_count,
)
from meshkit_chaos.scenario.model import FaultStep
from meshkit_chaos.scenario.templates import MEMBER_TEMPLATES
from meshkit_chaos.slo import Duration


def chaos_mesh_limitation(policy: LinkPolicy) -> str:
    """Return why a Chaos Mesh NetworkChaos cannot express a network fault's packet rules, or an empty string if it can."""
    if policy.only != "all":
        return "Chaos Mesh cannot select packets between two pods by protocol or port"
    if policy.loss_burst != 1:
        return "Chaos Mesh cannot drop packets in bursts of a given length: remove `burst`"
    if policy.jitter.ns and (policy.distribution != "uniform" or policy.in_order):
        return "Chaos Mesh supports only uniform jitter that may reorder packets: remove `distribution` and `order`"
    if policy.rate and structs.replace(policy, rate=0, seed=0) != LinkPolicy():
        return "Chaos Mesh cannot combine a rate limit with other effects in one fault"
    return ""


class KubernetesKind(EnvironmentKind):
    """The capabilities of a Kubernetes environment, in which actions on members are requests to the API server."""

    remote = True
    outlives_boots = True
    runs_workloads = True
    reports_readiness = True
    places_members = True
    reports_exits_late = True
    helpers_share_limits = True
    look_every_s = 1.0
    teardown_within = Duration(300 * 10**9)

    def deploys_system(self, description: EnvironmentDescription) -> bool:
        """Return whether the tool deploys the system from manifests, instead of using one that is already running."""
        return description.settings_as(KubernetesSettings).deploy is not None

    def extra_deploy_time(self, description: EnvironmentDescription) -> Duration:
        """Return the time to allow for deploying the manifests and tearing them down; zero if nothing is deployed."""
        deploy = description.settings_as(KubernetesSettings).deploy
        return deploy.within + IMAGE_PULL_TIMEOUT + self.teardown_within if deploy is not None else Duration(0)

    def supported_levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        """Return the process and network actions (levers) that work on pods. Pause and resume need a helper image."""
        missing = ("pause", "resume") if not description.settings_as(KubernetesSettings).node_helper_image else ()
        return tuple(lever for lever in (*LIFECYCLE_LEVERS, *LINK_LEVERS) if lever not in missing)

    def supported_conditions(self, description: EnvironmentDescription) -> tuple[ConditionName, ...]:
        """Return the lasting changes (conditions) that faults can apply: CPU and memory limits, drains, and any
        user-defined actions.
        """
        return ("limit-cpu", "limit-memory", "drain-node", *(("named-lever",) if description.named_levers else ()))

    def with_size_of(self, description: EnvironmentDescription, other: EnvironmentDescription) -> EnvironmentDescription:
        is_open = description.settings_as(KubernetesSettings).counts_in_cluster
        return with_member_count(description, len(other.members)) if is_open else description

    def rollout_groups(self, description: EnvironmentDescription) -> tuple[tuple[str, ...], ...]:
        deployments = (group.members for group in kubernetes_settings_of(description).groups if group.kind == "deployment")
        return tuple(names for names in deployments if names[0] not in description.dependency_names)

    def version_keys(self, description: EnvironmentDescription) -> tuple[str, ...]:
        return ("image",)

    def can_detect_restart(self, description: EnvironmentDescription) -> bool:
        """Return True, because Kubernetes shows when a member's process was replaced."""
        return True

    def member_templates(self, description: EnvironmentDescription) -> tuple[str, ...]:
        """Return the names of the ``${…}`` templates, such as ``member.pod``, that have a value for every member."""
        return (*(name for name in MEMBER_TEMPLATES if name != "member.dir"), *POD_TEMPLATES)

    def missing_levers_hint(self, description: EnvironmentDescription, levers: Collection[str]) -> str:
        """Return advice for a fault that needs actions (``levers``) which this Kubernetes environment does not support."""
        if "pause" in levers:
            return f"a helper is needed to freeze the member: add `helper_image: {PUBLIC_HELPER_IMAGE}` to {description.path}"
        if "named-lever" in levers:
            return f"add `named_levers` to {description.path}"
        return "choose another fault, or define a custom action under `named_levers`"

    def unsupported_policy_reason(self, description: EnvironmentDescription, policy: LinkPolicy) -> str:
        """Return why a network fault's packet rules cannot be applied between pods, or an empty string if they can."""
        built_in = description.settings_as(KubernetesSettings).helper_image
        return container_policy_limitation(policy) if built_in else chaos_mesh_limitation(policy)

    def can_count_packets(self, description: EnvironmentDescription) -> bool:
        """Return whether the built-in injector is used, because Chaos Mesh does not count packets."""
        return bool(description.settings_as(KubernetesSettings).helper_image)

    def unsupported_target_reason(self, description: EnvironmentDescription, step: FaultStep) -> str:
        """Return why a ``stop`` fault cannot stop its target by scaling down, or an empty string if there is no obstacle.

        With ``stop_by: scaling``, only the last member can be stopped.
        """
        groups = description.settings_as(KubernetesSettings).groups
        if step.fault in ("upgrade", "rollout") and len(groups) > len({group.label for group in groups}):
            return f"{step.fault} replaces whole pods, so list only one container of each pod in the environment file"
        last = description.members[-1].name
        if (
            step.fault == "stop"
            and step.target.names != (last,)
            and description.settings_as(KubernetesSettings).stop_by == "scaling"
        ):
            return f"scaling down stops only the last member: write target: {{names: [{last}]}}, or use another `stop_by`"
        return ""


KIND: Final = KubernetesKind()
