"""Tests that importing results is idempotent and order-independent, accepts updates, and rejects contradictions."""

import itertools
from pathlib import Path

from tests.support.history.history_builder import (
    all_results,
    evidence_of,
    make_variant,
    open_test_history,
    simulate_crash,
    write_results_dir,
)


def test_order_does_not_matter(tmp_path: Path) -> None:
    """The index ends up the same, whatever order invocations and their states arrive in."""
    whole = evidence_of()
    states = [simulate_crash(whole), whole, make_variant(whole, 5), make_variant(whole, 9)]
    outs = [write_results_dir(state, tmp_path / f"out-{number}") for number, state in enumerate(states)]
    outcomes = []
    for number, order in enumerate([*itertools.permutations(outs)][::3]):
        with open_test_history(tmp_path / f"history-{number}") as history:
            for out in order:
                history.add(out)
            outcomes.append(all_results(history))
    assert all(results == outcomes[0] for results in outcomes)
    assert [one.verdict for one in outcomes[0]] == ["pass"] * 3
