"""The list of all conformance rules, and the function that runs one against a test case."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Final

from meshkit_chaos.conformance import environment_rules, fault_rules
from meshkit_chaos.conformance.environment_fault_fixture import Case, Check

_Rule = Callable[[Case], Coroutine[Any, Any, None]]
_ENVIRONMENT_RULES: Final[tuple[_Rule, ...]] = (
    environment_rules.members_are_seen,
    environment_rules.levers_act_and_are_undone,
    environment_rules.undoing_nothing_does_nothing,
    environment_rules.unknown_members_are_refused,
    environment_rules.missing_levers_are_refused,
    environment_rules.teardown_leaves_nothing,
)
_FAULT_RULES: Final[tuple[_Rule, ...]] = (
    fault_rules.it_does_what_it_declares,
    fault_rules.it_is_seen_to_bite,
    fault_rules.twice_is_once,
    fault_rules.half_of_it_is_undone_too,
)


def checks(case: Case) -> tuple[Check, ...]:
    """Return the conformance checks for the case's fault or, if it has none, for its environment."""
    rules = _ENVIRONMENT_RULES if case.fault is None else _FAULT_RULES
    if case.elsewhere is not None:
        rules = (*rules, environment_rules.others_can_undo if case.fault is None else fault_rules.others_can_undo_it)
    return tuple(Check(work.__name__.replace("_", " "), work) for work in rules)


def hold(check: Check, case: Case) -> None:
    """Run one conformance check against a case. Raises Broken, and any error that the environment raises."""
    case.run(check.work(case))
