"""List the trouble in the test setup that can have cost the system time, and the periods in which members were silent."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from msgspec import UNSET

from meshkit_chaos.slo.promql import label
from meshkit_chaos.verdict.indicators import SCRAPE, probes_by_name
from meshkit_chaos.verdict.indicators.incomplete_probes import PROBE_DURATION
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Cause, Record, fault_windows, find_gateway_outages, phase_spans
from meshkit_chaos.verdict.validity.late_steps import find_overruns, find_unlifted_faults
from meshkit_chaos.verdict.validity.machine_load import BUSY_HINT, RESOURCE_NAMES, find_shortages
from meshkit_chaos.verdict.validity.outside_changes import find_outside_changes, find_outside_kills, find_replacements

Span = tuple[int, int]

_PROMPT_NS: Final = 100 * 10**6
_SHORTEST_SILENCE_NS: Final = 20 * 10**6
"""Shorter gaps come from the jitter of an external Prometheus."""


class Silence(NamedTuple):
    """A period without a prompt answer from some member. Unless ``is_running``, that member was still starting."""

    start: int
    end: int
    is_running: bool


def find_silences(record: Record) -> Iterator[Silence]:
    """Yield the periods in which some member gave no prompt answer to any scrape or probe, although no fault kept it down."""
    if record.started is None:
        return
    baseline = next((span.start for span in phase_spans(record) if span.phase == "baseline"), record.entries[-1].t)
    whole = (baseline, record.entries[-1].t)  # members need not answer while they are deployed
    down, starting = defaultdict[str, list[Span]](list), defaultdict[str, list[Span]](list)
    for window in (one for one in fault_windows(record) if one.silences):
        back = window.intended if window.restarts else window.revert_intended or whole[1]
        for member in window.members:
            down[member].append((window.intended, back))
            starting[member].append((back, whole[1] if window.failed else window.reverted or whole[1]))
    running, slow_starts = list[Span](), list[Span]()
    for member in record.started.plan.capabilities.members:
        answered = [*down[member], *_find_prompt_answers(record, member, starting[member])]
        running += _gaps([*answered, *starting[member]], whole)
        slow_starts += (gap for span in starting[member] for gap in _gaps(answered, span))
    for spans, is_running in ((running, True), (slow_starts, False)):
        yield from (Silence(start, end, is_running) for start, end in _gaps(_gaps(spans, whole), whole))


def _find_prompt_answers(record: Record, member: str, starting: list[Span]) -> Iterator[Span]:
    """Yield one sampling interval for each prompt answer of a member. An error is an answer, unless the member is starting."""
    assert record.started is not None
    plan = record.started.plan
    for scrape in record.samples.rounds_of(SCRAPE):
        if member not in scrape.failed and not scrape.doubt and scrape.took < _PROMPT_NS:
            yield scrape.tick, scrape.tick + plan.round_every.ns
    probes = probes_by_name(plan.scenario.indicators)
    for series in record.samples.named(PROBE_DURATION):
        if label(series.labels, "member") != member or (probe := probes.get(label(series.labels, "probe"))) is None:
            continue
        failed = {one.tick for one in record.samples.rounds_of(probe.name) if member in one.received}
        for tick, seconds in zip(series.times, series.values, strict=True):
            refused = tick in failed and any(start <= tick + probe.every.ns and tick <= end for start, end in starting)
            if seconds * 1e9 < min(_PROMPT_NS, 0.99 * probe.timeout.ns) and not refused:
                yield tick, tick + probe.every.ns


def _gaps(spans: Iterable[Span], within: Span) -> Iterator[Span]:
    """Yield the parts of ``within`` that none of the spans covers."""
    since, until = within
    for start, end in sorted([*spans, (until, until)]):
        if min(start, until) - since >= _SHORTEST_SILENCE_NS:
            yield since, min(start, until)
        since = max(since, end)


_ELECTION_STALL_NS: Final = 500 * 10**6
"""The shortest stall that can make members give up on their leader."""
_ELECTION_FACTOR: Final = 2
_LONGEST_ELECTION_NS: Final = 3 * 10**9


def find_causes(record: Record) -> tuple[Cause, ...]:
    """Return all causes that can excuse a miss in a run. The result is cached."""
    return record.cached("causes", lambda: tuple(_collect_causes(record)))


def _collect_causes(record: Record) -> Iterator[Cause]:
    for entry, stall in record.of(ev.RunnerStalled):  # the whole machine may have stood still
        cause = Cause.lasting(stall.since - ev.STALL_CHECK_NS, entry.t, "the runner was stalled", "silence", BUSY_HINT)
        yield from (cause, *_allow_for_election(cause))
    for outage in find_gateway_outages(record):
        yield from (outage, *_allow_for_election(outage))
    for _, problem in record.of(ev.ProblemNoted):
        if problem.delays is not UNSET:
            yield Cause.lasting(*problem.delays, f"of the delay of {problem.where}")
    yield from _find_load(record)
    yield from (replace(cause, kind="overrun") for cause in find_overruns(record))
    yield from (
        *find_unlifted_faults(record),
        *find_outside_changes(record),
        *find_outside_kills(record),
        *find_replacements(record),
    )


def _find_load(record: Record) -> Iterator[Cause]:
    """Yield the time that members lost to other programs. A member that answers promptly is not starved of CPU or memory."""
    shortages = find_shortages(record)
    causes = [
        Cause(one.start, one.end, one.wait, f"the machine was short of {RESOURCE_NAMES[one.resource]}", "load", BUSY_HINT)
        for one in shortages
    ]
    # A member keeps answering while its writes wait for the disk.
    yield from (cause for cause, shortage in zip(causes, shortages, strict=True) if shortage.resource == "disk")
    for start, end, is_running in find_silences(record) if causes else ():
        starved = []
        for cause in causes:
            since, until = max(start, cause.start), min(end, cause.end)
            if until > since and cause.cost:
                starved.append(replace(cause, start=since, end=until, cost=min(cause.cost, until - since), kind="silence"))
        yield from starved
        if starved and is_running:
            yield from _allow_for_election(replace(starved[-1], cost=min(end - start, sum(one.cost for one in starved))))


def _allow_for_election(stall: Cause) -> Iterator[Cause]:
    """Yield the bounded time after a stall in which the members may hold an election that the stall started."""
    if stall.cost >= _ELECTION_STALL_NS:
        length = min(_ELECTION_FACTOR * stall.cost, _LONGEST_ELECTION_NS)
        yield Cause.lasting(stall.end, stall.end + length, "an election may have followed", "election", stall.hint)
