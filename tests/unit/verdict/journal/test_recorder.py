"""Tests how the recorder turns rounds into live series, staleness markers and blocks."""

import struct

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.slo.promql.storage import STALE, Labels, is_stale, make_labels
from meshkit_chaos.verdict.journal.sample_codec import Block, join_blocks
from meshkit_chaos.verdict.journal.sample_store import Recorder, Sample
from meshkit_chaos.verdict.journal.samples import MAX_CACHED_HEADERS, Header, HeaderCache, Round, Row, Samples, TimedSamples


def make_round(tick: int, *, source: str = "scrape", failed: dict[str, str] | None = None) -> Round:
    return Round(source=source, tick=tick, start=tick, end=tick, failed=failed or {})


def member_labels(member: str, name: str = "m") -> Labels:
    return make_labels(name, {"member": member})


def samples_by_member(recorder: Recorder, name: str) -> dict[str, list[tuple[int, float | str]]]:
    return {
        dict(series.labels)["member"]: [
            (time, "stale" if is_stale(value) else value) for time, value in zip(series.times, series.values, strict=True)
        ]
        for series in recorder.named(name)
    }


def test_series_grow_as_rounds_come() -> None:
    """A sample has its round's tick as its time, and appears immediately in the existing series object."""
    recorder = Recorder()
    recorder.add(make_round(10), {"n1": [(member_labels("n1"), 1.0)]})
    live = recorder.named("m")[0]
    recorder.add(make_round(20), {"n1": [(member_labels("n1"), 2.0)]})
    assert recorder.named("m")[0] is live
    assert list(live.times) == [10, 20]
    assert list(live.values) == [1.0, 2.0]
    assert [one.tick for one in recorder.rounds_of("scrape")] == [10, 20]
    assert recorder.named("other") == ()


def test_a_series_that_its_member_drops_goes_stale_once() -> None:
    """The staleness marker is at the first tick without the series, and the series can continue later."""
    recorder = Recorder()
    for tick, samples in ((1, [(member_labels("n1"), 1.0)]), (2, []), (3, []), (4, [(member_labels("n1"), 5.0)])):
        recorder.add(make_round(tick), {"n1": samples})
    assert samples_by_member(recorder, "m") == {"n1": [(1, 1.0), (2, "stale"), (4, 5.0)]}


def test_a_failed_scrape_makes_all_series_of_its_member_stale() -> None:
    """Only the failed member's series end, and its ``up`` 0 is recorded."""
    recorder = Recorder()
    good = {name: [(member_labels(name), 1.0), (member_labels(name, "up"), 1.0)] for name in ("n1", "n2")}
    recorder.add(make_round(1), good)
    recorder.add(make_round(2, failed={"n2": "no response"}), {"n1": good["n1"], "n2": [(member_labels("n2", "up"), 0.0)]})
    assert samples_by_member(recorder, "m") == {"n1": [(1, 1.0), (2, 1.0)], "n2": [(1, 1.0), (2, "stale")]}
    assert samples_by_member(recorder, "up")["n2"] == [(1, 1.0), (2, 0.0)]


def test_member_missing_from_a_round_goes_stale() -> None:
    """A member that is missing from a round entirely leaves no series that looks current."""
    recorder = Recorder()
    recorder.add(make_round(1), {"n1": [(member_labels("n1"), 1.0)], "n2": [(member_labels("n2"), 1.0)]})
    recorder.add(make_round(2), {"n1": [(member_labels("n1"), 1.0)]})
    assert samples_by_member(recorder, "m")["n2"] == [(1, 1.0), (2, "stale")]


def test_sources_do_not_end_each_others_series() -> None:
    """A probe's round does not affect scraped series."""
    recorder = Recorder()
    recorder.add(make_round(1), {"n1": [(member_labels("n1"), 1.0)]})
    recorder.add(make_round(2, source="p"), {"n1": [(member_labels("n1", "probe_success"), 0.0)]})
    assert samples_by_member(recorder, "m") == {"n1": [(1, 1.0)]}
    assert recorder.sources == ("scrape", "p")


def test_rejects_time_that_does_not_advance() -> None:
    """A round that is not after the previous one of its source, or a series twice in one round, is a programming error."""
    recorder = Recorder()
    recorder.add(make_round(5), {"n1": [(member_labels("n1"), 1.0)]})
    with pytest.raises(ValueError, match="cannot follow"):
        recorder.add(make_round(5), {})
    with pytest.raises(ValueError, match="cannot follow"):
        recorder.add(make_round(6), {"n1": [(member_labels("n1"), 1.0), (member_labels("n1"), 2.0)]})


def test_block_contains_only_samples_since_the_last_one() -> None:
    """Blocks do not overlap and omit series without new samples. Without a new round, there is no block."""
    recorder = Recorder()
    assert recorder.take_block() is None
    recorder.add(make_round(1), {"n1": [(member_labels("n1"), 1.0)]})
    first = recorder.take_block()
    assert recorder.take_block() is None
    recorder.add(make_round(1, source="p"), {"n1": [(member_labels("n1", "probe_success"), 1.0)]})
    second = recorder.take_block()
    assert first is not None
    assert second is not None
    assert (len(first.rounds), first.sample_count) == (1, 1)
    assert [dict(series.labels)["__name__"] for series in second.series] == ["probe_success"]


members = st.sampled_from(["n1", "n2"])
name_sets = st.frozensets(st.sampled_from(["a", "b", "c"]))
steps = st.tuples(st.sampled_from(["scrape", "p"]), st.dictionaries(members, name_sets), st.booleans(), st.floats())


def content(samples: Samples) -> list[tuple[Labels, tuple[int, ...], list[bytes]]]:
    return sorted(
        (series.labels, series.times, [struct.pack("<d", value) for value in series.values]) for series in samples.named("")
    )


@settings(deadline=None)
@given(st.lists(steps, max_size=12))
def test_blocks_hold_everything_whenever_they_are_taken(
    history: list[tuple[str, dict[str, frozenset[str]], bool, float]],
) -> None:
    """Whenever blocks are taken, joining them gives exactly the recorder's own samples."""
    recorder, blocks = Recorder(), list[Block | None]()
    for tick, (source, present, flush, value) in enumerate(history):
        samples: dict[str, list[Sample]] = {
            member: [(make_labels(name, {"member": member, "probe": source}), value) for name in sorted(names)]
            for member, names in present.items()
        }
        recorder.add(make_round(tick, source=source), samples)
        if flush:
            blocks.append(recorder.take_block())
    blocks.append(recorder.take_block())
    joined = join_blocks([block for block in blocks if block is not None])
    assert content(joined) == content(recorder.samples())
    assert joined.rounds == recorder.samples().rounds


@settings(deadline=None)
@given(st.lists(st.dictionaries(members, name_sets), min_size=1, max_size=8))
def test_a_series_is_alive_exactly_while_it_is_given(history: list[dict[str, frozenset[str]]]) -> None:
    """After any history, the series that are not stale are exactly those of the last round."""
    recorder = Recorder()
    for tick, present in enumerate(history):
        recorder.add(
            make_round(tick),
            {member: [(member_labels(member, name), 1.0) for name in names] for member, names in present.items()},
        )
    alive = {series.labels for series in recorder.named("") if not is_stale(series.values[-1])}
    assert alive == {member_labels(member, name) for member, names in history[-1].items() for name in names}


NAMES = [member_labels(member, name) for member in ("n1", "n2") for name in ("a", "b", "c")]
ROWS = st.lists(st.tuples(st.integers(1, 4), st.sets(st.sampled_from(NAMES), max_size=4)), max_size=3)


@given(st.lists(st.tuples(st.dictionaries(st.sampled_from(["x", "y"]), ROWS), st.booleans()), max_size=12))
def test_rows_record_the_same_as_single_samples(rounds: list[tuple[dict[str, list[tuple[int, set[Labels]]]], bool]]) -> None:
    """For any grouping of series into rows, and any reads in between, the recorder matches a simple per-sample model.

    Both reject out-of-order times at the same round. A staleness marker comes after any sample with a later timestamp.
    """
    recorder, tick, headers = Recorder(), 0, HeaderCache()
    plain: dict[Labels, list[tuple[int, float]]] = {}
    present: dict[str, set[Labels]] = {}
    for members, look in rounds:
        start, tick = tick, tick + 20
        timed, wrong = {}, False
        for member, steps in members.items():
            rows, time = [], start
            for step, several in steps:
                time += step
                rows.append(Row(time, headers.get_or_create(tuple(sorted(several))), [float(time)] * len(several)))
            timed[member] = TimedSamples(rows, tick - 1)
        for member in sorted(timed):
            found = timed[member]
            gone = present.get(member, set()) - {one for one, _, _ in found.samples}
            ends = [(labels, max(found.at, plain[labels][-1][0] + 1), STALE) for labels in gone]
            for labels, at_, value in (*found.samples, *ends):
                wrong = wrong or at_ <= plain.get(labels, [(0, 0.0)])[-1][0]
                plain.setdefault(labels, []).append((at_, value))
            present[member] = {labels for labels, _, _ in found.samples}
        if wrong:
            with pytest.raises(ValueError, match="cannot follow"):
                recorder.add_timed(make_round(tick), timed)
            return
        recorder.add_timed(make_round(tick), timed)
        if look:
            recorder.named("")
    recorded = {one.labels: list(zip(one.times, map(str, one.values), strict=True)) for one in recorder.samples().named("")}
    assert recorded == {labels: [(time, str(value)) for time, value in several] for labels, several in plain.items()}


def test_a_row_has_a_value_for_each_series() -> None:
    """A row whose length differs from its header is rejected."""
    header = Header((member_labels("n1", "a"), member_labels("n1", "b")))
    with pytest.raises(ValueError, match="1 values"):
        Recorder().add_timed(make_round(1), {"n1": TimedSamples([Row(1, header, [1.0])], 1)})


def test_header_cache_is_bounded() -> None:
    """Headers are evicted when there are too many, and the samples recorded under them remain."""
    headers, recorder = HeaderCache(), Recorder()
    first = headers.get_or_create((member_labels("n1", "a"),))
    assert headers.get_or_create((member_labels("n1", "a"),)) is first
    for number in range(MAX_CACHED_HEADERS):
        headers.get_or_create((member_labels("n1", f"x{number}"),))
    assert headers.get_or_create((member_labels("n1", "a"),)) is not first
    for tick, header in enumerate((first, headers.get_or_create((member_labels("n1", "a"),))), 1):
        recorder.add_timed(make_round(tick), {"n1": TimedSamples([Row(tick, header, [1.0])], tick)})
    assert list(recorder.named("a")[0].times) == [1, 2]
