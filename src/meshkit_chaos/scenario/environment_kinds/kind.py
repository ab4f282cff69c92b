"""The interface through which each kind of environment states its capabilities, based only on its file.

Other code uses this interface, and never compares the kind's name.
"""

from collections.abc import Collection, Iterable
from typing import Final

from meshkit_chaos.faults import ConditionName, LeverName, LinkPolicy
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import FaultStep, PlanRejection, Scenario
from meshkit_chaos.scenario.templates import MEMBER_TEMPLATES
from meshkit_chaos.slo import Duration

LIFECYCLE_LEVERS: Final[tuple[LeverName, ...]] = ("kill", "stop", "start", "pause", "resume")
LINK_LEVERS: Final[tuple[LeverName, ...]] = ("shape", "unshape")
MEMBERSHIP_LEVERS: Final[tuple[LeverName, ...]] = ("leave", "join")


class EnvironmentKind:
    """The base class that states what a kind of environment, such as Compose or Kubernetes, can do.

    By default, it supports no actions on members.
    """

    virtual = False
    """Whether the environment runs in virtual time and executes no commands."""
    remote = False
    """Whether actions are requests to another system.

    Such a request may take ``lever_timeout``, and take effect up to ``lever_lag`` after it timed out.
    """
    outlives_boots = False
    """Whether members can still exist after this machine reboots."""
    restarts_unready = False
    """Whether recovery may kill and restart a member that runs but never becomes ready after its fault."""
    counts_packets = True
    """Whether the packets that a link fault affected can be counted.

    If not, the fault counts as effective if it was active throughout.
    """
    runs_workloads = False
    """Whether the driver's environments implement ``RunsWorkloads``."""
    reports_readiness = False
    """Whether the platform checks its members itself, so that a probe can set ``ready``."""
    reports_exits_late = False
    """Whether the exit of a member is reported after an unknown delay, so that a hold may begin before it is recorded."""
    helpers_share_limits = False
    """Whether a member's CPU limit also slows the helpers that inject other faults into it."""
    has_unlisted_services = False
    """Whether network faults can cover services that the environment file does not list."""
    places_members = False
    """Whether the driver's environments implement ``PlacesMembers``."""
    proxies_avoid_links = False
    """Whether the traffic through a proxy takes a path that network faults do not affect."""
    look_every_s = 0.5
    """The interval in seconds between checks for members that exited unexpectedly."""
    teardown_within = Duration(10 * 10**9)
    """The teardown time after which a runner counts as hung."""

    def deploys_system(self, description: EnvironmentDescription) -> bool:
        """Return whether this tool deploys and tears down the system under test."""
        return True

    def extra_deploy_time(self, description: EnvironmentDescription) -> Duration:
        """Return how much time deployment and teardown may need beyond starting and stopping the members."""
        return Duration(0)

    def extra_start_time(self, description: EnvironmentDescription) -> Duration:
        """Return how much time a member may need to start beyond the timeout of its readiness check."""
        return Duration(0)

    def startup_hint(self, description: EnvironmentDescription) -> str:
        """Return advice for a system that does not start or become steady, if the run's own set-up may be the cause."""
        return ""

    def supported_levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        """Return the actions (levers), such as kill or pause, that this environment can run on its members."""
        return ()

    def supported_conditions(self, description: EnvironmentDescription) -> tuple[ConditionName, ...]:
        """Return the conditions, such as CPU or memory limits, that this environment can apply to its members."""
        return ()

    def has_proxies(self, description: EnvironmentDescription) -> bool:
        """Return whether the environment file can have ``proxies``."""
        return False

    def with_size_of(self, description: EnvironmentDescription, other: EnvironmentDescription) -> EnvironmentDescription:
        """Return an environment with as many members as ``other``, if its file leaves their number to the running system."""
        return description

    def rollout_groups(self, description: EnvironmentDescription) -> tuple[tuple[str, ...], ...]:
        """Return the groups of members that the platform can replace by a strategy of its own."""
        return ()

    def version_keys(self, description: EnvironmentDescription) -> tuple[str, ...]:
        """Return the keys in which the two versions of an upgrade may differ, or nothing if members cannot be upgraded."""
        return ()

    def can_detect_restart(self, description: EnvironmentDescription) -> bool:
        """Return whether the environment can detect that a member's process was replaced."""
        return False

    def can_count_packets(self, description: EnvironmentDescription) -> bool:
        """Return ``counts_packets``. Override this if the answer depends on the environment file."""
        return self.counts_packets

    def supports_drain(self, description: EnvironmentDescription) -> bool:
        """Return whether faults may drain a member before they stop it (the ``drain`` parameter) in this environment."""
        return description.drain is not None

    def member_templates(self, description: EnvironmentDescription) -> tuple[str, ...]:
        """Return the names of the ``${…}`` templates, such as ``member.host``, that have a value for every member."""
        return MEMBER_TEMPLATES

    def missing_levers_hint(self, description: EnvironmentDescription, levers: Collection[str]) -> str:
        """Return advice for a fault that needs actions (``levers``) which this environment does not support."""
        return "choose another fault"

    def unsupported_policy_reason(self, description: EnvironmentDescription, policy: LinkPolicy) -> str:
        """Return why this environment cannot apply a network fault's packet rules, or an empty string if it can."""
        return ""

    def unsupported_target_reason(self, description: EnvironmentDescription, step: FaultStep) -> str:
        """Return why a step's fault cannot be injected into its target, or an empty string if it can."""
        return ""

    def find_rejections(self, scenario: Scenario, description: EnvironmentDescription) -> Iterable[PlanRejection]:
        """Return the kind-specific reasons why a scenario cannot run in this environment."""
        return ()

    def max_effect_delay(self, description: EnvironmentDescription) -> Duration:
        """Return how long after an action on a member timed out it may still take effect. Local signals have no delay."""
        return description.lever_lag if self.remote else Duration(0)
