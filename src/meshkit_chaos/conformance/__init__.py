"""Conformance checks that every environment and every fault kind must pass. Run them in your own tests.

    from meshkit_chaos import conformance as kit

    @pytest.mark.parametrize("check", kit.checks(CASE), ids=str)
    def test_it_keeps_the_rules(check: kit.Check) -> None:
        kit.hold(check, CASE)

A ``Case`` specifies how to open the environment, and which fault to try on it. A violated rule raises ``Broken``.
"""

from meshkit_chaos.conformance.case import Broken, Case, Check, deploying, undo_elsewhere
from meshkit_chaos.conformance.rules import checks, hold

__all__ = ["Broken", "Case", "Check", "checks", "deploying", "hold", "undo_elsewhere"]
