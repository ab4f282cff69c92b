"""Turns a scenario, an environment and a seed into a plan, or lists why it cannot run. Start with ``nodes``, then ``planner``.

Each node starts when its predecessors have finished. Repetitions and ramps are expanded. An environment declares its levers
before planning, so the planner can list every problem at once. Planning changes nothing, although the ``plan`` command may
query a Docker Engine or a cluster, and test its kernel in a short-lived container.
"""

from meshkit_chaos.plan.compiler import compile_steps, fault_steps, seeded_jitter
from meshkit_chaos.plan.control_run import without_faults
from meshkit_chaos.plan.feasibility import find_plan_rejections
from meshkit_chaos.plan.injection_offset import seed_of_night, seeded_injection_offset
from meshkit_chaos.plan.nodes import (
    AdjustNode,
    Capabilities,
    HoldNode,
    InjectNode,
    Node,
    OmittedFaultNode,
    Plan,
    RevertNode,
    UntilNode,
)
from meshkit_chaos.plan.planner import STEADY_STATE_TIMEOUT, capabilities_of, make_plan
from meshkit_chaos.plan.targets import (
    Placement,
    blast_limit,
    candidates_of,
    choose_targets,
    describe_target,
    excluded_from_targets,
    names_in_parameters,
    requested_target_count,
)
from meshkit_chaos.scenario.model import injections_evaluated_by, step_of

__all__ = [
    "STEADY_STATE_TIMEOUT",
    "AdjustNode",
    "Capabilities",
    "HoldNode",
    "InjectNode",
    "Node",
    "OmittedFaultNode",
    "Placement",
    "Plan",
    "RevertNode",
    "UntilNode",
    "blast_limit",
    "candidates_of",
    "capabilities_of",
    "choose_targets",
    "compile_steps",
    "describe_target",
    "excluded_from_targets",
    "fault_steps",
    "find_plan_rejections",
    "injections_evaluated_by",
    "make_plan",
    "names_in_parameters",
    "requested_target_count",
    "seed_of_night",
    "seeded_injection_offset",
    "seeded_jitter",
    "step_of",
    "without_faults",
]
