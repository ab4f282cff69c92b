"""The list of all conformance rules, and the function that runs one against a test case."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Final

from meshkit_chaos.conformance import environment_rules as of_environments
from meshkit_chaos.conformance import fault_rules as of_faults
from meshkit_chaos.conformance.case import Case, Check

_Rule = Callable[[Case], Coroutine[Any, Any, None]]
_ENVIRONMENT_RULES: Final[tuple[_Rule, ...]] = (
    of_environments.members_are_seen,
    of_environments.levers_act_and_are_undone,
    of_environments.undoing_nothing_does_nothing,
    of_environments.unknown_members_are_refused,
    of_environments.missing_levers_are_refused,
    of_environments.teardown_leaves_nothing,
)
_FAULT_RULES: Final[tuple[_Rule, ...]] = (
    of_faults.it_does_what_it_declares,
    of_faults.it_is_seen_to_bite,
    of_faults.twice_is_once,
    of_faults.half_of_it_is_undone_too,
)


def checks(case: Case) -> tuple[Check, ...]:
    """Return the conformance checks for the case's fault or, if it has none, for its environment."""
    rules = _ENVIRONMENT_RULES if case.fault is None else _FAULT_RULES
    if case.elsewhere is not None:
        rules = (*rules, of_environments.others_can_undo if case.fault is None else of_faults.others_can_undo_it)
    return tuple(Check(work.__name__.replace("_", " "), work) for work in rules)


def hold(check: Check, case: Case) -> None:
    """Run one conformance check against a case. Raises Broken, and any error that the environment raises."""
    case.run(check.work(case))
