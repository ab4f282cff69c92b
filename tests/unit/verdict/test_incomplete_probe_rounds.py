"""A probe round in which one member has no result still counts if the other members decide it."""

import pytest

from meshkit_chaos.slo import Band, Indicator
from meshkit_chaos.slo.promql.storage import make_labels
from meshkit_chaos.verdict.indicators.incomplete_probes import value_despite_missing_results
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round


@pytest.mark.parametrize(
    ("good", "known", "value"),
    [(">= 1", (1, 0), 1), (">= 1", (0, 0), None), ("== 1", (1, 0), None), ("<= 1", (1, 1), 2), ("<= 1", (1, 0), None)],
)
def test_a_sum_has_a_value_only_if_the_missing_result_cannot_matter(good, known, value):
    """In particular, the member without a result could be a second leader."""
    recorder, a_round = Recorder(), Round(source="up", tick=1, start=1, end=2, failed={"c": "the probe was late"})
    labels = {name: make_labels("probe_success", {"probe": "up", "member": name}) for name in "ab"}
    recorder.add(a_round, {name: [(labels[name], float(one))] for name, one in zip("ab", known, strict=True)})
    indicator = Indicator(name="up", query='sum(probe_success{probe="up"})', band=Band.parse(good), source="up")
    assert value_despite_missing_results(indicator, recorder, a_round) == value
