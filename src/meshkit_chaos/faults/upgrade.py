"""The fault that moves members from one version to another."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from meshkit_chaos.faults.kind_definition_type import Aim
from meshkit_chaos.faults.member_action_types import LeverCall, SelectVersion, Version
from meshkit_chaos.faults.parameters import Parameter, ParameterValue
from meshkit_chaos.faults.process_faults import ROLLING_RESTART


def target_version(parameters: Mapping[str, ParameterValue]) -> Version:
    """Return the version to which an ``upgrade`` step moves its targets."""
    return "old" if parameters.get("to") == "old" else "new"


def _inject(aim: Aim) -> tuple[LeverCall, ...]:
    # The version is selected first, because Kubernetes replaces a stopped pod at once.
    selections = (SelectVersion(member, target_version(aim.parameters)) for member in aim.targets)
    return (*selections, *ROLLING_RESTART.inject(aim))


UPGRADE: Final = replace(
    ROLLING_RESTART,
    kind="upgrade",
    summary="Move the targets to the other version that the environment's `upgrade` key defines, one at a time. Each is "
    "stopped gracefully, started with its data, and awaited until it is ready. Targets are chosen among the members that do "
    "not run that version yet, and keep the version for the following steps.",
    inject=_inject,
    pulls=("select-version", "stop", "start"),
    effect_doc="a new process runs the requested version",
    example="- fault: upgrade\n  target: {share: 100%}\n  with: {pause: 2s}",
    parameters=(
        Parameter(name="to", type="choice", choices=("new", "old"), default="new", doc="With `old`, the targets roll back."),
        *ROLLING_RESTART.parameters,
    ),
    only_members="only members have two versions",
)
