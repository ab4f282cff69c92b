"""Tests that cached results for recorded series equal the results of reading them again."""

import math
from typing import Literal

from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.slo.promql import EvaluationSettings, Evaluator, make_labels, parse
from meshkit_chaos.slo.promql.selection import ChangeCache
from meshkit_chaos.slo.promql.storage import STALE, Series
from meshkit_chaos.verdict.journal.samples import Samples

SAMPLES = st.dictionaries(st.integers(0, 12), st.sampled_from([1.0, 1.0, 0.0, -0.0, math.nan, STALE]))
QUERY = parse("min(a)")


def make_samples(*members: dict[int, float]) -> Samples:
    series = (
        Series(make_labels("a", {"member": f"m{number}"}), tuple(sorted(one)), tuple(one[at] for at in sorted(one)))
        for number, one in enumerate(members)
    )
    return Samples(series={"a": tuple(series)})


@given(SAMPLES, SAMPLES, st.sampled_from(["closed", "left-open"]))
def test_reused_evaluator_matches_a_new_one(
    one: dict[int, float], other: dict[int, float], boundaries: Literal["closed", "left-open"]
) -> None:
    """A reused evaluator matches a new one across long gaps, staleness markers, signed zeros and a change of storage."""
    settings = EvaluationSettings(lookback_ns=2, range_boundaries=boundaries)
    kept = Evaluator(QUERY, settings)
    for storage in (make_samples(one, other), make_samples(other)):
        for at in range(-2, 17):
            new = Evaluator(QUERY, settings)
            assert repr(kept.number(storage, at)) == repr(new.number(storage, at))
            assert kept.exported_metrics(storage, at) == new.exported_metrics(storage, at)


def test_a_series_is_read_again_where_it_changes() -> None:
    """A series is reread where its value changes, and on the second access, because one access is not worth indexing the
    changes.
    """
    storage, settings = make_samples({at: float(at >= 50) for at in range(100)}), EvaluationSettings()
    read_at = ChangeCache("a", lambda _, at, __: at)
    assert {read_at.at(storage, at, settings) for at in range(100)} == {0, 1, 50}
