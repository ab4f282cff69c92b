"""Table-driven tests of the gate's decision, reason and exit code in each situation of ``situations.txt``."""

import pytest

from tests.support.gate.gate_builders import make_decision, make_policy
from tests.support.gate.situations import POLICIES, Row, history_for_row, load_rows, overrides_for_row


@pytest.mark.parametrize("row", load_rows(), ids=str)
def test_decision_matches_the_table(row: Row) -> None:
    """The exit code, the item code and the outcome of the override are those in the table."""
    decision = make_decision(history_for_row(row.results), make_policy(POLICIES[row.policy]), overrides_for_row(row.override))
    item = next(item for item in decision.items if item.scenario == "leader-killed")
    use = decision.overrides[-1] if decision.overrides else None
    assert (decision.exit_code, item.code) == (row.exit, row.item), decision
    assert decision.open == (row.exit == 0)
    assert (("used" if not use.refusal else use.refusal) if use else "-") == row.use, use
    assert item.sentence
    assert item.code in ("passed", "waived") or item.remedy, "whoever is blocked is told what would open it"


def test_the_table_is_large_enough() -> None:
    """The table has at least eighty distinct situations and covers every exit code of a decision."""
    found = load_rows()
    assert len({str(row) for row in found}) == len(found) >= 80
    assert {row.exit for row in found} == {0, 1, 2}
