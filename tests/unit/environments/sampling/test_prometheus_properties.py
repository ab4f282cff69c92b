"""Property tests for samples from another server: clock offsets, scrapes as rounds, window splitting and selectors."""

from itertools import pairwise

from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.environments.sampling.servers.clock_offset import ClockOffset, ClockReading
from meshkit_chaos.environments.sampling.servers.interface import RawSeries, SourceWindow
from meshkit_chaos.environments.sampling.servers.rounds import ClockMap, RoundAssembler, ScrapeSchedule
from meshkit_chaos.environments.sampling.servers.selectors import build_selectors, health_selector, split_window
from meshkit_chaos.slo.promql import make_labels, parse
from tests.support.thoroughness import examples

SECOND = 10**9
MS = 10**6


@settings(max_examples=examples(200), deadline=None)
@given(
    offset=st.integers(-(10**15), 10**15),
    ppm=st.integers(-499, 499),
    looks=st.lists(
        st.tuples(st.integers(0, 5 * SECOND), st.integers(0, 200 * MS), st.integers(0, 200 * MS)), min_size=1, max_size=12
    ),
    resolution=st.sampled_from([MS, SECOND]),
)
def test_estimated_offset_always_contains_the_true_offset(
    offset: int, ppm: int, looks: list[tuple[int, int, int]], resolution: int
) -> None:
    """The bounds contain the true offset for any response delays and any realistic clock slew."""
    now, known = 0, None
    for wait, going, coming in looks:
        sent = now + wait
        at = sent + going
        truth = offset + at * ppm // 10**6
        reading = ClockReading(
            sent_at=sent, received_at=at + coming, remote_time=(at + truth) // resolution * resolution, resolution=resolution
        )
        known = ClockOffset.first(reading) if known is None else known.refine(reading)
        now = at + coming
        assert not known.stepped
        assert known.lo - 1 <= offset + now * ppm // 10**6 <= known.hi + 1
        assert known.max_error(known.middle) <= (known.hi - known.lo + 1) // 2 + 1


def test_clock_step_is_detected() -> None:
    """A reading that contradicts all earlier ones restarts the estimate and sets ``stepped``."""
    known = ClockOffset.first(ClockReading(sent_at=0, received_at=MS, remote_time=100 * SECOND, resolution=MS))
    after = known.refine(ClockReading(sent_at=SECOND, received_at=SECOND + MS, remote_time=103 * SECOND, resolution=MS))
    assert after.stepped
    assert after.max_error(known.middle) > 1.9 * SECOND


@settings(max_examples=examples(80), deadline=None)
@given(
    phases=st.lists(st.integers(0, 999), min_size=1, max_size=5),
    begin=st.integers(0, 3 * SECOND),
    jitters=st.lists(st.integers(-5, 5), min_size=1, max_size=50),
    polls=st.lists(st.integers(50, 2500), min_size=4, max_size=30),
    offset=st.integers(-(10**12), 10**12),
)
def test_every_scrape_is_in_exactly_one_round(
    phases: list[int], begin: int, jitters: list[int], polls: list[int], offset: int
) -> None:
    """For any phases, jitter and polling times, no scrape is lost or duplicated, and a round starts at its
    oldest value in use.
    """
    members = {f"m{number}": f"m{number}" for number in range(len(phases))}
    schedule = ScrapeSchedule(every=SECOND, lag=200 * MS, member_label="instance", members=members)
    assembler = RoundAssembler(schedule, begin=begin)
    times = {
        member: [number * SECOND + phase * MS + jitters[(number + phase) % len(jitters)] * MS // 2 for number in range(-5, 90)]
        for member, phase in zip(members, phases, strict=True)
    }
    given_out: dict[str, list[int]] = {member: [] for member in members}
    ticks: list[int] = []
    now = begin
    mapping = ClockMap(offset=offset, error=7)
    for step in polls:
        now += step * MS
        start = assembler.fetch_from
        assembler.take(
            _series(member, [time for time in all_times if start < time <= now]) for member, all_times in times.items()
        )
        newest = {member: found[-1] for member, found in given_out.items() if found}
        for round_, samples in assembler.emit_due_rounds(now, mapping):
            assert not round_.failed
            assert not round_.doubt
            fresh = {member: [time for _, time, _ in timed.samples] for member, timed in samples.items() if member}
            assert any(fresh.values())
            for member, found in fresh.items():
                assert len(found) <= 1 or not ticks, "the first round holds what was before it"
                given_out[member] += found
                newest.update(dict.fromkeys([member] if found else [], found[-1] if found else 0))
            assert (round_.start, round_.tick, round_.end) == (min(newest.values()) - 7, round_.tick, round_.tick + 7)
            assert round_.tick == max(time for found in fresh.values() for time in found)
            assert round_.tick - round_.start <= 1.2 * SECOND, "no further back than the scrape before"
            ticks.append(round_.tick)
    assert ticks == sorted(set(ticks))
    for member, found in given_out.items():
        expected = [time - offset for time in times[member]]
        if found:
            first = expected.index(found[0])
            assert found == expected[first : first + len(found)]


def _series(member: str, times: list[int]) -> RawSeries:
    return RawSeries(make_labels("up", {"instance": member}), tuple(times), (1.0,) * len(times))


@given(start=st.integers(0, 10**12), length=st.integers(0, 10**12), longest=st.integers(10**9, 10**12))
def test_pieces_cover_a_window_without_gap_or_overlap(start: int, length: int, longest: int) -> None:
    """Each piece starts where the previous one ended, and none is too long."""
    found = list(split_window(SourceWindow(start=start, end=start + length), longest))
    assert all(0 < piece.end - piece.start <= longest for piece in found)
    assert all(earlier.end == later.start for earlier, later in pairwise(found))
    assert (not found and length == 0) or (found[0].start, found[-1].end) == (start, start + length)


def test_selectors_omit_ranges_offsets_and_the_member_label() -> None:
    """The server is queried for plain series with its own labels, once per distinct selector."""
    queries = [
        parse('sum(rate(a_total{job="x",member="m1"}[30s])) / sum(rate(a_total{job="x"}[1m] offset 5m))'),
        parse('{member="m1"}'),
        parse('b{path=~"/a\\\\.b|\\"c\\""}'),
    ]
    found = build_selectors(queries, label="pod", members={"p-1": "m1", "p.2": "m2"})
    assert found == (
        'a_total{job="x"}',
        '{pod=~"p\\\\-1|p\\\\.2"}',
        'b{path=~"/a\\\\.b|\\"c\\""}',
    )
    for text in (*found, health_selector("pod", {"p-1": "m1"})):
        parse(text)
