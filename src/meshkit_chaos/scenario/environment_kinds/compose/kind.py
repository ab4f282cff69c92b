"""The capabilities of a Docker Compose environment, as determined from its file."""

from collections.abc import Collection, Iterator
from typing import Final

from meshkit_chaos.faults import ConditionName, LeverName, LinkPolicy
from meshkit_chaos.faults.link_policy import container_policy_limitation
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.compose.settings import ComposeSettings
from meshkit_chaos.scenario.environment_kinds.kind import LIFECYCLE_LEVERS, LINK_LEVERS, MEMBERSHIP_LEVERS, EnvironmentKind
from meshkit_chaos.scenario.model import PlanRejection, Scenario
from meshkit_chaos.slo import Duration

OUTBOUND_RISK: Final = "outbound-connections"


def compose_settings_of(description: EnvironmentDescription) -> ComposeSettings:
    return description.settings_as(ComposeSettings)


def is_firewalled(description: EnvironmentDescription) -> bool:
    """Return whether the environment is a copy of a project whose connections to the outside are blocked."""
    return not compose_settings_of(description).project and OUTBOUND_RISK not in (description.accepted_risks or ())


class ComposeKind(EnvironmentKind):
    """The capabilities of a Docker Compose environment, which supports container actions and network faults."""

    outlives_boots = True
    runs_workloads = True
    reports_readiness = True
    has_unlisted_services = True
    proxies_avoid_links = True
    teardown_within = Duration(60 * 10**9)

    def deploys_system(self, description: EnvironmentDescription) -> bool:
        """Return whether the tool deploys the Compose project itself, instead of using one that is already running."""
        return not compose_settings_of(description).project

    def extra_deploy_time(self, description: EnvironmentDescription) -> Duration:
        """Return the time for copying data, starting the services, running each one-off client and becoming healthy."""
        phases = 3 + sum(client.once for client in description.clients)
        return compose_settings_of(description).within * phases if self.deploys_system(description) else Duration(0)

    def extra_start_time(self, description: EnvironmentDescription) -> Duration:
        """Return how long Docker's health check may take, if a member or dependency has no readiness check of its own."""
        checks = (description.ready, *(dependency.ready for dependency in description.dependencies))
        return compose_settings_of(description).within if None in checks else Duration(0)

    def startup_hint(self, description: EnvironmentDescription) -> str:
        if not is_firewalled(description):
            return ""
        return (
            "the run blocks connections to the outside, so if a service downloads something at its start, add "
            f"`accept_risks: [{OUTBOUND_RISK}]` to {description.path}"
        )

    def supported_levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        """Return the actions (levers) that work on containers: process and network actions, and leave and
        join if configured.
        """
        return (*LIFECYCLE_LEVERS, *LINK_LEVERS, *(MEMBERSHIP_LEVERS if description.membership is not None else ()))

    def supported_conditions(self, description: EnvironmentDescription) -> tuple[ConditionName, ...]:
        """Return the lasting changes (conditions) that faults can apply: CPU and memory limits, signals to
        single processes, and any user-defined actions and proxies.
        """
        declared: dict[ConditionName, object] = {"named-lever": description.named_levers, "proxy-fault": description.proxies}
        return ("limit-cpu", "limit-memory", "hit-process", *(name for name, entries in declared.items() if entries))

    def has_proxies(self, description: EnvironmentDescription) -> bool:
        return self.deploys_system(description)

    def version_keys(self, description: EnvironmentDescription) -> tuple[str, ...]:
        return ("binaries", "vars", "image") if self.deploys_system(description) else ("image",)

    def can_detect_restart(self, description: EnvironmentDescription) -> bool:
        """Return True, because Docker shows when a member's process was replaced."""
        return True

    def member_templates(self, description: EnvironmentDescription) -> tuple[str, ...]:
        """Return the names of the ``${member.…}`` templates that have a value for every container."""
        return ("member.name", "member.index", "member.host", "member.container")

    def unsupported_policy_reason(self, description: EnvironmentDescription, policy: LinkPolicy) -> str:
        """Return why a network fault's packet rules cannot be applied between containers, or an empty string if they can."""
        return container_policy_limitation(policy)

    def missing_levers_hint(self, description: EnvironmentDescription, levers: Collection[str]) -> str:
        """Return advice for a fault that needs actions (``levers``) which this Compose environment does not support."""
        if "leave" in levers and self.deploys_system(description):
            return f"add `membership` to {description.path}, to define how members leave and join"
        if "named-lever" in levers:
            return f"add `named_levers` to {description.path}"
        return "containers do not support this: define a custom action (`named_levers`), or use kind `process`"

    def find_rejections(self, scenario: Scenario, description: EnvironmentDescription) -> Iterator[PlanRejection]:
        """Yield a reason why the scenario cannot run on Compose for each probe or workload with ``from``."""
        for workload in scenario.workloads:
            if workload.asked_from:
                reason = f"the workload {workload.name} is sent from {workload.asked_from}, but cannot run inside a container"
                yield PlanRejection(reason=reason, hint="remove `from`")
        for indicator in scenario.indicators:
            if indicator.probe is not None and indicator.probe.asked_from:
                reason = (
                    f"the probe {indicator.name} is sent from {indicator.probe.asked_from}, but probes cannot run inside a "
                    "container"
                )
                yield PlanRejection(reason=reason, hint="remove `from`, or use the client's own metrics")

    def max_effect_delay(self, description: EnvironmentDescription) -> Duration:
        """Return how long after an action on a container timed out it may still take effect.

        The delay is fixed. It is needed because Docker completes a request even after its sender has died.
        """
        return Duration(3 * 10**9)


KIND: Final = ComposeKind()
