"""Tests that rounds built from another server's scrapes lose, duplicate and move no samples, and take linear work."""

import math
import sys
from collections.abc import Callable
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.environments.sampling.servers.interface import RawSeries
from meshkit_chaos.environments.sampling.servers.rounds import ClockMap, RoundAssembler, ScrapeSchedule
from meshkit_chaos.slo.promql import NoData, evaluate, make_labels, parse, to_single_number
from meshkit_chaos.slo.promql.storage import Labels
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round, TimedSamples
from tests.support.thoroughness import examples

MS = 10**6
SECOND = 10**9
EXACT = ClockMap(offset=0, error=0)
EmittedRounds = list[tuple[Round, dict[str, TimedSamples]]]


def make_assembler(members: int, *, begin: int = 0, lag: int = 0) -> RoundAssembler:
    names = {f"m{number}": f"member-{number}" for number in range(members)}
    return RoundAssembler(ScrapeSchedule(every=SECOND, lag=lag, member_label="instance", members=names), begin=begin)


def series(name: str, instance: str, samples: dict[int, float]) -> RawSeries:
    return RawSeries(make_labels(name, {"instance": instance}), tuple(samples), tuple(samples.values()))


class GappyServer:
    """A fake server whose series have gaps, and whose samples become visible some time after the scrape."""

    def __init__(self, rng: Random, members: int) -> None:
        self.samples: dict[Labels, list[tuple[int, float, int]]] = {}
        for number in range(members + 1):
            phase = rng.randrange(1000)
            for name in ("up", "scrape_duration_seconds", "a", "b") if number < members else ("recorded",):
                gaps = rng.choice([0, 0, 0, 0.1, 0.5])
                delay = rng.choice([0, 0, 0, 0, 100, 1500]) * MS
                self.samples[make_labels(name, {"instance": f"m{number}"} if number < members else {})] = [
                    ((at * 1000 + phase) * MS, rng.random(), delay) for at in range(1, 50) if rng.random() >= gaps
                ]

    def answer(self, *, start: int, now: int) -> list[RawSeries]:
        found = {
            labels: [(time, value) for time, value, delay in samples if start < time <= now - delay]
            for labels, samples in self.samples.items()
        }
        return [
            RawSeries(labels, tuple(time for time, _ in inside), tuple(value for _, value in inside))
            for labels, inside in found.items()
            if inside
        ]


def samples_in(given_out: EmittedRounds) -> list[tuple[str, str, int, float]]:
    """Return the metric, member, time and value of every emitted sample."""
    return [
        (dict(labels)["__name__"], member, time, value)
        for _, parts in given_out
        for member, timed in parts.items()
        for labels, time, value in timed.samples
    ]


@settings(max_examples=examples(60), deadline=None)
@given(seed=st.integers(0, 2**32), members=st.integers(1, 3), steps=st.lists(st.integers(50, 3000), min_size=3, max_size=25))
def test_every_sample_fetched_in_time_is_emitted_once(seed: int, members: int, steps: list[int]) -> None:
    """Rounds contain each sample that was fetched before they were emitted, and a late sample marks the next
    round as doubtful.
    """
    server, now = GappyServer(Random(seed), members), 0
    assembler = make_assembler(members)
    fetched: dict[tuple[str, str, int], float] = {}
    found: list[tuple[str, str, int, float]] = []
    too_late: set[tuple[str, str, int]] = set()
    border, last, owed = 0, -1, False
    for step in steps:
        now += step * MS
        answer = server.answer(start=assembler.fetch_from, now=now)
        for one in answer:
            labels = dict(one.labels)
            member = f"member-{labels['instance'][1:]}" if "instance" in labels else ""
            for time, value in zip(one.times, one.values, strict=True):
                key = (labels["__name__"], member, time)
                late = time < border and key not in fetched
                owed = owed or (late and time >= border - SECOND and key not in too_late)
                if late:
                    too_late.add(key)
                else:
                    fetched[key] = value
        assembler.take(answer)
        given_out = list(assembler.emit_due_rounds(now, EXACT))
        border = max(border, now // (SECOND // 8) * (SECOND // 8))
        if given_out:
            found += samples_in(given_out)
            last = given_out[-1][0].tick
            assert given_out[0][0].doubt or not owed
            owed = False
    given_once = {(name, member, time): value for name, member, time, value in found}
    assert len(given_once) == len(found)
    assert given_once.items() <= fetched.items()
    begun = min(time for _, _, time in given_once) if given_once else 0
    assert {key for key in fetched if begun <= key[2] < last} <= given_once.keys()


def count_calls(work: Callable[[], object]) -> int:
    """Return the number of profiler events that ``work`` causes, a cost measure that is the same on every machine."""
    count = 0

    def counted(*_: object) -> None:
        nonlocal count
        count += 1

    sys.setprofile(counted)
    try:
        work()
    finally:
        sys.setprofile(None)
    return count


@pytest.mark.parametrize("together", [True, False], ids=["scraped together", "each at instants of its own"])
def test_catching_up_takes_linear_work(together: bool) -> None:
    """After a long server outage, twice the samples take twice the work, not four times."""

    def work(rounds: int) -> Callable[[], object]:
        answer = [
            series(name, f"m{number}", {at * SECOND + number * MS + (0 if together else place): 1.0 for at in range(rounds)})
            for number in range(2)
            for place, name in enumerate(("up", "a", "b", "c"))
        ]
        assembler = make_assembler(2)
        assembler.take(series("up", f"m{number}", {number * MS: 1.0}) for number in range(2))

        def caught_up() -> None:
            assembler.take(answer)
            assert len(list(assembler.emit_due_rounds(rounds * SECOND, EXACT))) >= rounds - 2

        return caught_up

    assert count_calls(work(400)) < 2.2 * count_calls(work(200))


@pytest.mark.parametrize("took", [math.nan, math.inf, -math.inf, -1.0, 1e15, 1e300])
def test_invalid_scrape_duration_counts_as_a_whole_interval(took: float) -> None:
    """An impossible scrape duration, which a member could export itself, widens the round and raises no error."""
    assembler = make_assembler(1)
    times = [at * SECOND for at in range(1, 5)]
    assembler.take(
        [series("up", "m0", dict.fromkeys(times, 1.0)), series("scrape_duration_seconds", "m0", dict.fromkeys(times, took))]
    )
    rounds = [round_ for round_, _ in assembler.emit_due_rounds(5 * SECOND, EXACT)]
    assert rounds
    assert all(round_.end - round_.tick == SECOND for round_ in rounds)


def test_unscraped_member_fails_even_if_other_series_have_its_label() -> None:
    """A member that left the server's targets counts as failed, although a recording rule still carries its label."""
    assembler = make_assembler(2)
    times = dict.fromkeys((at * SECOND for at in range(1, 6)), 1.0)
    assembler.take([series("up", "m0", times), series("up", "m1", {SECOND: 1.0, 2 * SECOND: 1.0}), series("a", "m1", times)])
    failed = [round_.failed for round_, _ in assembler.emit_due_rounds(6 * SECOND, EXACT)]
    assert failed[0] == {}
    assert failed[-1] == {"member-1": "it was not scraped in this interval (there is no `up` series)"}, failed


def test_unowned_series_is_dropped_once_a_member_exports_the_metric() -> None:
    """A pending series without an owner is attributed to another system as soon as a member exports the same metric."""
    assembler = make_assembler(1)
    assembler.take([series("up", "m0", {SECOND: 1.0}), series("a", "", {SECOND: 7.0, 2 * SECOND: 7.0})])
    assembler.take([series("up", "m0", {2 * SECOND: 1.0}), series("a", "m0", {2 * SECOND: 1.0})])
    given_out = list(assembler.emit_due_rounds(4 * SECOND, EXACT))
    assert {(name, value) for name, _, _, value in samples_in(given_out)} == {("up", 1.0), ("a", 1.0)}


def rounds_of(assembler: RoundAssembler, series_: list[RawSeries], *, until: int) -> list[Round]:
    assembler.take(series_)
    return [round_ for round_, _ in assembler.emit_due_rounds(until, EXACT)]


def test_no_scrape_is_skipped_if_server_scrapes_faster_than_configured() -> None:
    """With a configured interval of 5 s and a real one of 1 s, every scrape becomes a round."""
    schedule = ScrapeSchedule(every=5 * SECOND, lag=0, member_label="instance", members={"m0": "a", "m1": "b"})
    ups = [series("up", f"m{number}", {at * SECOND + number * 50 * MS: 1.0 for at in range(40)}) for number in range(2)]
    rounds = rounds_of(RoundAssembler(schedule, begin=0), ups, until=40 * SECOND)
    assert len(rounds) >= 39
    assert all(round_.tick - round_.start < 1.1 * SECOND and not round_.failed for round_ in rounds[1:])


def make_labelled_series(name: str, labels: dict[str, str], value: float = 1.0) -> RawSeries:
    times = range(SECOND, 6 * SECOND, SECOND)
    return RawSeries(make_labels(name, labels), tuple(times), (value,) * len(times))


def test_other_exporter_on_same_instance_does_not_affect_member() -> None:
    """Only the ``up`` series of the job that has a member's metrics determines whether the member is up."""
    both = [
        make_labelled_series("up", {"instance": "m0", "job": "mesh"}),
        make_labelled_series("up", {"instance": "m0", "job": "node"}, 0.0),
    ]
    metric = make_labelled_series("leads", {"instance": "m0", "job": "mesh"})
    rounds = rounds_of(make_assembler(1), [*both, metric], until=6 * SECOND)
    assert rounds
    assert not any(round_.failed for round_ in rounds)
    down = [
        make_labelled_series("up", {"instance": "m0", "job": "mesh"}, 0.0),
        make_labelled_series("up", {"instance": "m0", "job": "node"}),
    ]
    assert rounds_of(make_assembler(1), [*down, metric], until=6 * SECOND)[-1].failed


def test_shared_target_provides_up_for_all_its_members() -> None:
    """Members behind one target share its ``up`` series, and the series of a member that disappears from the page end."""
    schedule = ScrapeSchedule(every=SECOND, lag=0, member_label="node", members={"m0": "a", "m1": "b"})
    assembler = RoundAssembler(schedule, begin=0)
    place = {"instance": "all:1", "job": "mesh"}
    series_ = [make_labelled_series("leads", {**place, "node": f"m{number}"}) for number in range(2)]
    short = RawSeries(series_[1].labels, series_[1].times[:2], series_[1].values[:2])
    assert assembler.find_shared_targets([series_[0], short]) == (("mesh", "all:1"),)
    recorder = Recorder()
    assembler.take([series_[0], short, make_labelled_series("up", place)])
    for round_, samples in assembler.emit_due_rounds(6 * SECOND, EXACT):
        assert not round_.failed
        recorder.add_timed(round_, samples)
    number = to_single_number(evaluate(parse("sum(leads)"), recorder, 5 * SECOND), text="")
    assert (number, len(recorder.rounds_of("scrape"))) == (1.0, 5)


@pytest.mark.parametrize(
    ("labels", "selected", "ours"),
    [
        ({"instance": "other", "job": "mesh"}, False, False),
        ({"instance": "own-m0", "job": "other"}, False, False),
        ({"job": "other"}, False, False),
        ({"job": "mesh"}, False, True),
        ({"severity": "page"}, False, True),
        ({"instance": "balancer", "job": "balancer"}, True, True),
    ],
)
def test_non_member_series_is_read_only_if_it_belongs_to_the_system(labels: dict[str, str], selected: bool, ours: bool) -> None:
    """A rule without an instance label may belong to the system.

    Another target's series do not, unless the environment selects them.
    """
    members = {"m0": "a"}
    assembler = RoundAssembler(
        ScrapeSchedule(every=SECOND, lag=0, member_label="instance", members=members, selected=selected), begin=0
    )
    assembler.take([make_labelled_series("up", {"instance": "m0", "job": "mesh"}), make_labelled_series("x", labels)])
    given_out = list(assembler.emit_due_rounds(6 * SECOND, EXACT))
    assert any(name == "x" for name, _, _, _ in samples_in(given_out)) is ours
    assert bool(assembler.belonging.foreign) is not ours


def test_infrequent_rule_keeps_its_value_between_samples() -> None:
    """A recording rule's series ends only after a gap that is longer than its usual ones."""
    recorder = Recorder()
    assembler = make_assembler(1)
    ups = series("up", "m0", {at * SECOND: 1.0 for at in range(1, 100)})
    assembler.take(
        [
            ups,
            make_labelled_series("up", {"instance": "m0"}),
            series("a:b", "", {5 * SECOND: 7.0, 20 * SECOND: 7.0, 35 * SECOND: 8.0}),
        ]
    )
    for round_, samples in assembler.emit_due_rounds(100 * SECOND, EXACT):
        recorder.add_timed(round_, samples)
    values = [to_single_number(evaluate(parse("a:b"), recorder, at * SECOND), text="") for at in (4, 6, 34, 36, 70, 75)]
    assert values[1:5] == [7.0, 7.0, 8.0, 8.0]
    assert isinstance(values[0], NoData)
    assert isinstance(values[5], NoData)


def test_samples_with_own_timestamps_join_the_next_scrape() -> None:
    """Samples that a member timestamps itself belong to the following scrape, and the round starts at their timestamp."""
    assembler = make_assembler(1)
    times = [at * SECOND + 500 * MS for at in range(1, 9)]
    own = series("a", "m0", {time - 300 * MS: 1.0 for time in times})
    rounds = rounds_of(assembler, [series("up", "m0", dict.fromkeys(times, 1.0)), own], until=9 * SECOND)
    assert {round_.tick - round_.start for round_ in rounds} == {300 * MS}


def test_rule_sample_between_rare_scrapes_lands_in_the_right_round() -> None:
    """If the server scrapes less often than configured, a rule sample between scrapes goes into the round
    that covers its time.
    """
    assembler, recorder = make_assembler(1), Recorder()
    rule = RawSeries(make_labels("job:leads:sum", {}), (-299 * SECOND, 1200 * MS), (1.0, 1.0))
    assembler.take([series("up", "m0", {5 * SECOND: 1.0}), series("leads", "m0", {5 * SECOND: 1.0}), rule])
    given = list(assembler.emit_due_rounds(6 * SECOND, EXACT))
    for round_, samples in given:
        recorder.add_timed(round_, samples)
    held = [round_.tick for round_, samples in given if 1200 * MS in (row.time for row in samples[""].rows)]
    assert held == [2 * SECOND]


def test_rule_can_resume_exactly_at_a_scrape() -> None:
    """The round of that scrape treats the rule's series as ended, but the next round still contains the sample."""
    assembler, recorder = make_assembler(1), Recorder()
    rule = series("mesh:leaders", "m0", {at * SECOND: 1.0 for at in (1, 2, 5, 6)})
    assembler.take([series("up", "m0", {at * SECOND: 1.0 for at in range(8)}), rule])
    for round_, samples in assembler.emit_due_rounds(8 * SECOND, EXACT):
        recorder.add_timed(round_, samples)
    assert to_single_number(evaluate(parse("mesh:leaders"), recorder, 5 * SECOND)) == 1


def test_member_without_new_samples_adds_no_work_to_a_round() -> None:
    """Staggered scrapes produce eight times as many rounds, but less than twice the work."""

    def work(apart: int) -> Callable[[], object]:
        assembler = make_assembler(40)
        assembler.take(series("up", f"m{one}", {at * SECOND + one * apart: 1.0 for at in range(20)}) for one in range(40))
        return lambda: list(assembler.emit_due_rounds(20 * SECOND, EXACT))

    assert count_calls(work(25 * MS)) < 2 * count_calls(work(MS))


@pytest.mark.parametrize(
    ("optional", "scraped_until", "failed"),
    [(True, 0, set()), (False, 0, {"helper"}), (True, 4, {"helper"}), (True, 12, set())],
)
def test_optional_target_fails_only_if_it_was_scraped_before(optional, scraped_until, failed):
    """A client or dependency often has no metrics page, so it is not expected until it has been scraped."""
    names = {"m": "member", "h": "helper"}
    schedule = ScrapeSchedule(
        every=SECOND, lag=0, member_label="instance", members=names, optional=frozenset(["helper"] * optional)
    )
    assembler = RoundAssembler(schedule, begin=0)
    ups = {"m": range(12), "h": range(scraped_until)}
    assembler.take(series("up", name, dict.fromkeys((at * SECOND for at in times), 1.0)) for name, times in ups.items())
    assert {name for round_, _ in assembler.emit_due_rounds(11 * SECOND, EXACT) for name in round_.failed} == failed


@pytest.mark.parametrize("scrapes", [5, 40], ids=["one by one", "at once"])
@pytest.mark.parametrize("took", [0.45, 0.75, 0.95])
def test_round_with_a_slow_scrape_lasts_until_the_response(took, scrapes):
    """A paused member responds when it resumes, but its sample has the start time of the scrape."""
    assembler, rounds, slow = make_assembler(3), [], (scrapes - 1) * SECOND
    for seen in (3, scrapes + 2):
        for number in range(3):
            times = [at * SECOND + number * 200 * MS for at in range(seen)]
            durations = {at: took if at == slow else 0.001 for at in times}
            columns = {"up": dict.fromkeys(times, 1.0), "scrape_duration_seconds": durations}
            assembler.take(series(name, f"m{number}", samples) for name, samples in columns.items())
        rounds += [round_ for round_, _ in assembler.emit_due_rounds(seen * SECOND, EXACT)]
    assert [one.end for one in rounds if slow <= one.tick < slow + SECOND] == [slow + round(took * SECOND)] * 3
