"""The faults that deploy members again: with another version, or with the same one."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from meshkit_chaos.faults.actions import EndRollout, LeverCall, RollOut, SelectVersion, Start, Version
from meshkit_chaos.faults.builtin.processes import ROLLING_RESTART
from meshkit_chaos.faults.kind import Aim
from meshkit_chaos.faults.parameters import Parameter, ParameterValue


def target_version(parameters: Mapping[str, ParameterValue]) -> Version:
    """Return the version to which an ``upgrade`` step moves its targets."""
    return "old" if parameters.get("to") == "old" else "new"


BY_CONTROLLER: Final = {"by": "controller"}
"""The parameters that the planner adds to a step that a workload's controller carries out."""


def is_done_by_controller(parameters: Mapping[str, ParameterValue]) -> bool:
    """Return whether a planned step has a workload's controller replace its targets."""
    return BY_CONTROLLER.items() <= parameters.items()


def _select_versions(aim: Aim) -> tuple[LeverCall, ...]:
    return tuple(SelectVersion(member, target_version(aim.parameters)) for member in aim.targets)


def _roll_out(aim: Aim) -> tuple[LeverCall, ...]:
    return (*map(RollOut, aim.targets), *map(Start, aim.targets))


ROLLOUT: Final = replace(
    ROLLING_RESTART,
    kind="rollout",
    summary="Have a Kubernetes Deployment replace all of its pods by its own strategy, as `kubectl rollout restart` does. The "
    "targets must be all of its members. A rollout that makes no progress within `ready.within` fails, and is undone.",
    inject=_roll_out,
    revert=lambda aim: (*map(EndRollout, aim.targets), *map(Start, aim.targets)),
    pulls=("roll-out", "start"),
    undone_by=("end-rollout", "start"),
    example="- fault: rollout\n  target: {share: 100%}",
    parameters=(),
    only_members="a dependency is a single service; use the fault restart",
)
_UPGRADE_IN_TURN: Final = replace(
    ROLLING_RESTART,
    kind="upgrade",
    summary="Move the targets to the other version that the environment's `upgrade` key defines, one at a time. Each is "
    "stopped gracefully, started with its data, and awaited until it is ready. Targets are chosen among the members that do "
    "not run that version yet, and keep the version for the following steps. "
    "If the targets are all members of a Kubernetes Deployment, and neither `drain` nor `between` is "
    "set, its controller replaces them instead, as after `kubectl set image`.",
    # The version is selected first, because Kubernetes replaces a stopped pod at once.
    inject=lambda aim: (*_select_versions(aim), *ROLLING_RESTART.inject(aim)),
    pulls=("select-version", "stop", "start"),
    effect_doc="a new process runs the requested version",
    example="- fault: upgrade\n  target: {share: 100%}\n  with: {pause: 2s}",
    parameters=(
        Parameter(name="to", type="choice", choices=("new", "old"), default="new", doc="With `old`, the targets roll back."),
        *ROLLING_RESTART.parameters,
    ),
    only_members="only members have two versions",
)
_UPGRADE_BY_CONTROLLER: Final = replace(
    _UPGRADE_IN_TURN,
    inject=lambda aim: (*_select_versions(aim), *_roll_out(aim)),
    pulls=("select-version", "roll-out", "start"),
)
UPGRADE: Final = replace(_UPGRADE_IN_TURN, instead=(("by", _UPGRADE_BY_CONTROLLER),))
