"""Tests evaluating rounds from an external server: warnings never give a pass, and the server's query rules apply."""

from dataclasses import replace

import pytest
from msgspec import structs

from meshkit_chaos.slo import Band, Indicator
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round, Samples
from meshkit_chaos.verdict.series import evaluation_settings, missing_metrics_hint, series_of
from tests.support.verdict.synthetic_run import (
    CONVERGE,
    ONE_LEADER,
    SERVER_DESCRIBED,
    T0,
    S,
    SyntheticRun,
    to_entries,
    with_events,
)

WARNING = "the metrics source warns that its response may be incomplete: No StoreAPIs matched"


def with_warning(record: Record, since: int, until: int) -> Record:
    """Return the record with a warning on every round in the given period."""
    rounds = {
        source: tuple(
            structs.replace(one, doubt=WARNING) if since <= one.tick - record.entries[0].t < until else one for one in several
        )
        for source, several in record.samples.rounds.items()
    }
    return replace(record, samples=Samples(rounds=rounds, series=record.samples.series))


@pytest.mark.parametrize(("since", "until"), [(0, 60 * S), (3 * S, 14 * S), (4 * S, 8 * S)])
def test_a_warning_is_never_a_pass_and_is_quoted(since: int, until: int) -> None:
    """Rounds with a warning are unknown, even if every missing member is under a fault."""
    record = SyntheticRun().record()
    assert judge(record).verdict == "pass"
    verdict = judge(with_warning(record, since, until))
    assert verdict.verdict != "pass"
    messages = " ".join(f"{finding.sentence} {finding.hint}" for finding in verdict.findings if finding.verdict != "pass")
    assert "No StoreAPIs matched" in messages


def test_a_warning_counts_although_a_fault_holds_the_member() -> None:
    """A fault explains missing data from its member, but not incomplete data from the source."""
    points = series_of(with_warning(SyntheticRun().record(), 3 * S, 7 * S), ONE_LEADER)
    assert {point.state for point in points if point.reason} == {"unknown"}
    assert sum(point.reason == WARNING for point in points) >= 15


def test_the_servers_version_decides_how_queries_are_evaluated() -> None:
    """The recorded range boundaries are used again when an old run is judged."""
    staged = SyntheticRun()
    record = Record(entries=to_entries([*staged.events(), (14 * S, SERVER_DESCRIBED)]), samples=staged.samples())
    assert evaluation_settings(record, "scrape").range_boundaries == "closed"
    assert evaluation_settings(record, "writes").range_boundaries == "left-open"
    assert evaluation_settings(staged.record(), "scrape").range_boundaries == "left-open"


def test_similar_metric_names_from_the_server_are_suggested(golden) -> None:
    """For a metric that was never recorded, the hint lists similar names that the server has (trap 8)."""
    staged = SyntheticRun()
    missing = ev.MetricMissing(source="scrape", metric="is_leadr", near=("etcd_server_is_leader",))
    record = Record(entries=to_entries([*staged.events(), (14 * S, missing)]), samples=staged.samples())
    assert missing_metrics_hint(record, "sum(is_leadr)") == golden
    assert CONVERGE.indicator == "one-leader"


def test_rule_value_is_as_old_as_the_scrapes_behind_it() -> None:
    """A recording rule's point starts one interval plus the scrape duration earlier. Directly scraped values do not."""
    recorder = Recorder()
    for number in range(1, 5):
        tick = T0 + number * S
        samples = [
            (make_labels("mesh:leads:sum", {}), float(number)),
            (make_labels("scrape_duration_seconds", {}), 0.1 * number),
        ]
        own = {"m1": [(make_labels("leads", {"member": "m1"}), 1.0)]}
        recorder.add(Round(source="scrape", tick=tick, start=tick, end=tick, failed={}), {"": samples, **own})
    record = replace(with_events(SyntheticRun().record(), (0, SERVER_DESCRIBED)), samples=recorder.samples())
    ruled = Indicator(name="ruled", query="mesh:leads:sum", band=Band.parse("== 1"))
    counted = Indicator(name="counted", query="mesh:leads:sum", band=Band.parse("== 0"), kind="event")
    scraped = Indicator(name="scraped", query="sum(leads)", band=Band.parse("== 1"))
    record = replace(record, entries=tuple(entry for entry in record.entries if not isinstance(entry.event, ev.RunStarted)))
    assert [point.tick - point.start for point in series_of(record, ruled)] == [S * tenths // 10 for tenths in (11, 12, 13, 14)]
    assert [point.tick - point.start for point in series_of(record, counted)] == [S * tenths // 10 for tenths in (21, 22, 23)]
    assert {point.tick - point.start for point in series_of(record, scraped)} == {0}
