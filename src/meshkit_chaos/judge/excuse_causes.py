"""Lists the trouble in the test setup that can have cost the system time during a run."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from msgspec import UNSET

from meshkit_chaos.judge.late_steps import find_overruns, find_unlifted_faults
from meshkit_chaos.judge.machine_load import BUSY_HINT, RESOURCE_NAMES, find_shortages
from meshkit_chaos.judge.outside_changes import find_outside_changes, find_replacements
from meshkit_chaos.judge.silent_members import find_silences
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import Cause, Record
from meshkit_chaos.run_journal.gateway_outage_finder import find_gateway_outages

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
    yield from find_overruns(record)
    yield from (*find_unlifted_faults(record), *find_outside_changes(record), *find_replacements(record))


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
