"""Deterministic planning of a run from a scenario, an environment and a seed, or the reasons why it cannot run."""

from meshkit_chaos.plan.compiling import compile_steps, drawn_span, fault_steps, step_of
from meshkit_chaos.plan.counting import counted_from
from meshkit_chaos.plan.leaving_out import without_faults
from meshkit_chaos.plan.model import (
    AdjustNode,
    Capabilities,
    HoldNode,
    InjectNode,
    LeftOutNode,
    Node,
    Plan,
    RevertNode,
    UntilNode,
)
from meshkit_chaos.plan.planner import STEADY_WITHIN, capabilities_of, make_plan
from meshkit_chaos.plan.refusing import refusals
from meshkit_chaos.plan.spreading import drawn_moment, seed_of_night
from meshkit_chaos.plan.targets import blast_limit, candidates_of, draw, named_by, set_apart, target_words, wanted

__all__ = [
    "STEADY_WITHIN",
    "AdjustNode",
    "Capabilities",
    "HoldNode",
    "InjectNode",
    "LeftOutNode",
    "Node",
    "Plan",
    "RevertNode",
    "UntilNode",
    "blast_limit",
    "candidates_of",
    "capabilities_of",
    "compile_steps",
    "counted_from",
    "draw",
    "drawn_moment",
    "drawn_span",
    "fault_steps",
    "make_plan",
    "named_by",
    "refusals",
    "seed_of_night",
    "set_apart",
    "step_of",
    "target_words",
    "wanted",
    "without_faults",
]
