"""The frozen plan of a run: a graph of nodes, each of which starts when all its predecessors are done.

A plan holds everything that is needed to execute and evaluate the run.
"""

from typing import Literal

from msgspec import Struct

from meshkit_chaos.faults import ConditionName, LeverName
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import FaultStep, Scenario
from meshkit_chaos.slo import Duration


class InjectNode(Struct, frozen=True, kw_only=True, tag_field="node", tag="inject"):
    """A plan node that resolves a fault's target and injects the fault.

    ``deadline`` is the time, from the recorded intent, after which the watchdog reverts the fault unconditionally.
    """

    id: str
    after: tuple[str, ...]
    step: FaultStep
    deadline: Duration


class HoldNode(Struct, frozen=True, kw_only=True, tag_field="node", tag="hold"):
    """A plan node that waits for a fixed time, either to keep a fault active or for a wait step."""

    id: str
    after: tuple[str, ...]
    lasting: Duration


class AdjustNode(Struct, frozen=True, kw_only=True, tag_field="node", tag="adjust"):
    """A plan node that changes the parameters of an active ``injection``. Its targets and undo stay the same."""

    id: str
    after: tuple[str, ...]
    injection: str
    step: FaultStep


class UntilNode(Struct, frozen=True, kw_only=True, tag_field="node", tag="until"):
    """A plan node that waits until an indicator is good, or bad."""

    id: str
    after: tuple[str, ...]
    indicator: str
    timeout: Duration
    or_go_on: bool
    state: Literal["good", "bad"] = "good"


class RevertNode(Struct, frozen=True, kw_only=True, tag_field="node", tag="revert"):
    """A plan node that reverts the fault that the node ``injection`` injected."""

    id: str
    after: tuple[str, ...]
    injection: str


class OmittedFaultNode(Struct, frozen=True, kw_only=True, tag_field="node", tag="left-out"):
    """A no-op plan node in a control run, which is a run without its faults.

    It marks where the normal run would inject a fault or, with ``undo``, revert it.
    """

    id: str
    after: tuple[str, ...]
    injection: str
    fault: str
    undo: bool = False


Node = InjectNode | HoldNode | UntilNode | RevertNode | AdjustNode | OmittedFaultNode


class Capabilities(Struct, frozen=True, kw_only=True):
    """What an environment offers to the planner: its members, roles and supported actions (``levers``).

    ``tells_identity`` is whether a replaced member process can be detected. ``conditions`` are the actions that impose a
    lasting state, such as a resource limit. They are listed apart from ``levers``, so that a reader that does not know them
    can still read the rest.
    """

    members: tuple[str, ...]
    levers: tuple[LeverName, ...]
    roles: tuple[str, ...] = ()
    tells_identity: bool = True
    conditions: tuple[ConditionName, ...] = ()

    @property
    def all_levers(self) -> frozenset[LeverName]:
        """All actions that the environment supports, including resource limits and other conditions, and lifting those."""
        return frozenset((*self.levers, *self.conditions, *(("lift",) if self.conditions else ())))


class Plan(Struct, frozen=True, kw_only=True):
    """The complete, frozen plan of one run.

    * ``sample_lag``: how late a sample may become known. It is zero if this tool scrapes the members.
    * ``page_age``: how old a scraped page may be, because exporters cache. It is zero in the plans of older releases.
    * ``alerts_need_a_chance``: an alert that could not have fired does not pass. It is false in the plans of older releases.
    * ``limit``: the deadline of the whole run, from the start of deployment, which the watchdog enforces.
    * ``moment``: the injection offset, a delay after the baseline within the scenario's ``spread``. The steady state is still
      checked during it.
    * ``aimed``: whether the offset was chosen explicitly instead of by the seed.
    """

    schema: int = 1
    scenario: Scenario
    environment: EnvironmentDescription
    capabilities: Capabilities
    seed: int
    nodes: tuple[Node, ...]
    round_every: Duration
    limit: Duration
    blast_radius: int
    sample_lag: Duration = Duration(0)
    moment: Duration = Duration(0)
    aimed: bool = False
    page_age: Duration = Duration(0)
    alerts_need_a_chance: bool = False

    @property
    def quiet(self) -> bool:
        """Whether the plan injects no fault, so that the system is only observed."""
        return not any(isinstance(node, InjectNode) for node in self.nodes)

    @property
    def control(self) -> bool:
        """Whether this is the plan of a control run, which has the timing of a normal run but omits its faults."""
        return any(isinstance(node, OmittedFaultNode) for node in self.nodes)

    @property
    def injection_window(self) -> Duration:
        """The length of the period after the baseline within which the first fault is injected.

        It is zero without faults, or if an explicitly chosen injection time lies beyond that period.
        """
        return Duration(0) if self.quiet or self.moment >= self.scenario.spread else self.scenario.spread

    @property
    def steady_state_duration(self) -> Duration:
        """How long the steady state must hold before the first step: the baseline plus the delay of the first injection."""
        return self.scenario.steady_state.lasting + self.moment
