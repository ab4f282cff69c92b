"""The questions that every kind of environment answers from a document alone. Others ask these, never the kind's name."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from meshkit_chaos.faults import ConditionName, LeverName, LinkPolicy
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.model import FaultStep, Scenario
from meshkit_chaos.scenario.refusal import PlanRefusal
from meshkit_chaos.scenario.templates import EVERY_MEMBER
from meshkit_chaos.slo import Duration

LIFECYCLE_LEVERS: Final[tuple[LeverName, ...]] = ("kill", "stop", "start", "pause", "resume")
LINK_LEVERS: Final[tuple[LeverName, ...]] = ("shape", "unshape")
MEMBERSHIP_LEVERS: Final[tuple[LeverName, ...]] = ("leave", "join")


class EnvironmentKind:
    """The defaults grant nothing: a kind has only the levers that it names."""

    virtual = False
    """It lives in virtual time, and runs no command."""
    remote = False
    """A lever is a request to others: it may take ``lever_timeout``, and act up to ``lever_lag`` after it was given up."""
    outlives_boots = False
    """Its members can still be there after this machine was restarted."""
    restarts_unready = False
    """Recovery may kill and start a member that runs but never gets ready after its fault."""
    counts_packets = True
    """It can count the packets that a link fault hit. If not, such a fault took effect if it was in force all along."""
    look_every_s = 0.5
    """Seconds between two looks for members that died by themselves."""
    teardown_within = Duration(10 * 10**9)
    """A runner whose teardown takes longer counts as hung."""

    def deploys(self, description: EnvironmentDescription) -> bool:
        """Whether this tool starts and ends the mesh."""
        return True

    def deploy_time(self, description: EnvironmentDescription) -> Duration:
        """How much longer deployment and teardown may take than starting and ending members does."""
        return Duration(0)

    def levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        return ()

    def conditions(self, description: EnvironmentDescription) -> tuple[ConditionName, ...]:
        """What members can be put under."""
        return ()

    def tells_identity(self, description: EnvironmentDescription) -> bool:
        """Whether it can be seen that a member was replaced by another process."""
        return False

    def drains(self, description: EnvironmentDescription) -> bool:
        """Whether a fault may say ``drain``."""
        return description.drain is not None

    def member_templates(self, description: EnvironmentDescription) -> tuple[str, ...]:
        """Which of ``${member.name}``, ``${member.host}`` and the like are filled in for all members."""
        return EVERY_MEMBER

    def cure(self, description: EnvironmentDescription, levers: Collection[str]) -> str:
        """The hint for a fault that needs these missing levers."""
        return "choose another fault"

    def cannot_shape(self, description: EnvironmentDescription, policy: LinkPolicy) -> str:
        """Why a link cannot be put under this policy; empty where it can."""
        return ""

    def cannot_target(self, description: EnvironmentDescription, step: FaultStep) -> str:
        """Why a step's fault cannot be done to its target; empty where it can."""
        return ""

    def refusals(self, scenario: Scenario, description: EnvironmentDescription) -> Iterable[PlanRefusal]:
        """Reasons against a run that only this kind knows."""
        return ()

    def acts_late_by(self, description: EnvironmentDescription) -> Duration:
        """How long after a lever was given up its effect may still come. A signal to a process has acted once it is sent."""
        return description.lever_lag if self.remote else Duration(0)
