"""Tests leader handovers with staggered scrapes, where a clean handover can look like no leader or two."""

from types import SimpleNamespace

import pytest
from msgspec import structs

from meshkit_chaos.environments.sampling.servers.interface import RawSeries
from meshkit_chaos.environments.sampling.servers.rounds import ClockMap, RoundAssembler, ScrapeSchedule
from meshkit_chaos.slo import Band, Duration, Indicator
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.objectives.dispatch import judge_objective
from tests.support.environments.sampling.staggered_server import HELD_FAULT, SERVER
from tests.support.environments.sampling.synthetic_outage_record import objectives_of, record_of
from tests.support.environments.sampling.synthetic_outages import MEMBERS, MS, SECOND

QUERIES = ["sum(mesh_is_leader)", "count(mesh_is_leader == 1) or vector(0)"]
LeaderTerms = list[tuple[str, int, int]]


def evaluate_terms(query: str, leading: LeaderTerms, stated: int = SECOND) -> set[str]:
    """Return the verdicts for leader terms given as (member, start ms, end ms).

    Members are scraped 100, 400 and 700 ms after each second.
    """
    schedule = ScrapeSchedule(every=stated, lag=0, member_label="instance", members={one: one for one in MEMBERS})
    assembler, recorder = RoundAssembler(schedule, begin=0), Recorder()
    for member, phase in zip(MEMBERS, (100, 400, 700), strict=True):
        times = tuple(range(phase * MS, HELD_FAULT.ended, SECOND))
        leads = [float(any(who == member and start <= time / MS < end for who, start, end in leading)) for time in times]
        columns = {"up": [1.0] * len(times), "mesh_is_leader": leads}
        assembler.take(RawSeries(make_labels(name, {"instance": member}), times, values) for name, values in columns.items())
    for round_, samples in assembler.emit_due_rounds(HELD_FAULT.ended, ClockMap(offset=0, error=0)):
        recorder.add_timed(round_, samples)
    record = record_of(HELD_FAULT, SimpleNamespace(notes=(structs.replace(SERVER, every=stated),), recorder=recorder))
    converge, stay = objectives_of(HELD_FAULT)
    objectives = (structs.replace(converge, within=Duration(2 * SECOND)), stay)
    scenario = SimpleNamespace(indicators=(Indicator(name="i", query=query, band=Band.parse("== 1")),), objectives=objectives)
    findings = [judge_objective(record, objective, scenario) for objective in objectives]
    return {"handover" if one.verdict == "inconclusive" and "handover" in one.sentence else one.verdict for one in findings}


@pytest.mark.parametrize("query", QUERIES)
@pytest.mark.parametrize("at", [17_000, 17_250, 17_550, 17_850])
@pytest.mark.parametrize(("old", "new"), [("m2", "m3"), ("m3", "m2")])
def test_a_clean_handover_is_no_failure(old: str, new: str, at: int, query: str) -> None:
    """With exactly one leader at every instant, the result is inconclusive and names a handover as the possible cause."""
    assert evaluate_terms(query, [(old, 0, at), (new, at, 40_000)]) == {"handover"}


@pytest.mark.parametrize("query", QUERIES)
@pytest.mark.parametrize(
    "leading",
    [
        pytest.param([("m2", 0, 17_000), ("m3", 19_000, 40_000)], id="no leader for two intervals"),
        pytest.param([("m2", 0, 19_000), ("m3", 17_000, 40_000)], id="two leaders for two intervals"),
        pytest.param([("m2", 0, 40_000), ("m3", 17_600, 17_800)], id="a second leader in one scrape"),
        pytest.param([("m2", 0, 17_300), ("m2", 17_500, 40_000)], id="no leader in one scrape"),
    ],
)
def test_outage_that_no_handover_explains_fails(leading: LeaderTerms, query: str) -> None:
    """The objectives fail if the outage is too long for a handover, or if only one member changed."""
    assert evaluate_terms(query, leading) == {"fail"}


@pytest.mark.parametrize(
    "query", ["max(mesh_is_leader)", "quantile(1, mesh_is_leader)", "1 - (absent(mesh_is_leader == 1) or vector(0))"]
)
def test_an_overlapping_handover_is_no_failure_for_any_query_that_combines_members(query: str) -> None:
    """The old leader is scraped after it stepped down, and the new one was scraped before it took over."""
    assert evaluate_terms(query, [("m2", 0, 17_300), ("m3", 17_200, 40_000)]) == {"handover"}
    assert evaluate_terms(query, [("m2", 0, 17_000), ("m3", 19_000, 40_000)]) == {"fail"}


@pytest.mark.parametrize(("stated", "back"), [(5, 21_500), (8, 22_000), (10, 25_000)])
def test_the_real_scrape_interval_bounds_a_handover(stated, back):
    """If the configured interval is longer than the real one, a long outage is still not attributed to a handover."""
    assert "handover" not in evaluate_terms(QUERIES[0], [("m2", 0, 17_000), ("m3", back, 40_000)], stated * SECOND)
