"""Evaluates a ``serve`` objective, which limits the failed requests and a latency percentile of a request load.

A pass must hold with every doubt counted against the system, and a failure with every doubt counted for it.
"""

import math
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from fractions import Fraction
from functools import cache, partial
from operator import attrgetter
from typing import Final

from msgspec import UNSET

from meshkit_chaos.base.formatting import format_count, format_duration
from meshkit_chaos.slo import Objective
from meshkit_chaos.verdict.excuses.causes import find_causes
from meshkit_chaos.verdict.excuses.findings import excuse, lost_time
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Cause, CauseKind, PhaseSpan, Record, fault_windows, phase_spans
from meshkit_chaos.verdict.journal.requests import LoadRequest
from meshkit_chaos.verdict.model import Finding, RequestFacts
from meshkit_chaos.verdict.objectives.early_ends import find_planned_end, time_left_in_phase
from meshkit_chaos.verdict.objectives.stay_phases import find_phase_spans, find_rolling_spans, merge_spans
from meshkit_chaos.verdict.validity.aborts import outcome_of
from meshkit_chaos.verdict.validity.late_steps import describe_changed_timing

_START: Final = attrgetter("start")
_EXCUSE_RESOLUTION_NS: Final = 10**7
_BEHIND: Final = "meshkit-chaos could not keep the rate"
_BUSY_HINT: Final = "lower the workload's `rate`, or give the runner a CPU of its own"


def longest_latency(request: LoadRequest) -> float:
    """Return the upper bound of a request's latency in ns. A request that did not succeed was never answered."""
    return request.latency if request.outcome == "ok" else math.inf


def shortest_latency(request: LoadRequest) -> float:
    """Return the lower bound of a request's latency in ns."""
    return math.inf if request.failed else request.latency - request.delay


def percentile_of(latencies: Sequence[float], percentile: float) -> float:
    """Return the nearest-rank percentile: the least value that this percentage of the latencies does not exceed."""
    return sorted(latencies)[math.ceil(len(latencies) * Fraction(str(percentile)) / 100) - 1]


def requests_of(record: Record, objective: Objective) -> list[LoadRequest]:
    """Return the requests that were sent in the objective's phase, or since the start of the baseline."""
    sent = record.requests.get(objective.indicator, ())
    if objective.during is None:
        baseline = next((span.start for span in phase_spans(record) if span.phase == "baseline"), math.inf)
        return list(sent[bisect_left(sent, baseline, key=_START) :])
    spans = find_phase_spans(record, objective.during)
    if objective.during == "hold":  # a fault can take effect as soon as its injection begins, also on requests in progress
        ends = ((window, window.revert_intended or record.entries[-1].t) for window in fault_windows(record))
        active = (PhaseSpan(phase="hold", start=window.intended, end=end, seq=window.seqs[0]) for window, end in ends)
        spans = merge_spans([*spans, *find_rolling_spans(record), *active])
        starts = [span.start for span in spans]
        return [
            request
            for request in sent
            if (begun := bisect_right(starts, request.start + request.latency)) and request.start < spans[begun - 1].end
        ]
    return [
        request
        for span in spans
        for request in sent[bisect_left(sent, span.start, key=_START) : bisect_left(sent, span.end, key=_START)]
        if objective.during != "baseline" or request.start + request.latency < span.end  # a later one met the fault
    ]


def judge_serve(record: Record, objective: Objective) -> Finding:
    """Evaluate a ``serve`` objective. Only a whole run at the full rate, with enough requests for the limits, can pass."""
    name, period = objective.indicator, f"during {objective.during or 'the run'}"
    ends = tuple(entry.seq for entry, event in record.of(ev.WorkloadFinished) if event.workload == name)
    build = partial(Finding, about="objective", id=objective.id, informational=objective.informational, evidence=ends)
    if not (requests := requests_of(record, objective)):
        hint = "raise the workload's `rate`, or name a phase that lasts longer" if outcome_of(record) == "completed" else ""
        return build(verdict="inconclusive", sentence=f"{name}: no request was sent {period}", hint=hint, lacks_evidence=True)
    facts = _count(requests, objective)
    build, sentence = partial(build, requests=facts), f"{name}: {_describe(facts, objective, period)}"
    if repeated := sum(event.repeated or 0 for _, event in record.of(ev.WorkloadFinished) if event.workload == name):
        sentence += f"; the load repeated {format_count(repeated, 'request')} after the server had closed a kept connection"
    is_whole = outcome_of(record) == "completed" and bool(ends)
    missing = 0 if is_whole else _count_missing_requests(record, objective, has_finished=bool(ends))
    if is_missed(requests, objective, shortest_latency, missing=missing):
        return excuse_miss(
            build(verdict="fail", sentence=sentence, hint=describe_errors(requests)),
            record,
            requests,
            objective,
            missing=missing,
        )
    if missing and is_missed(requests, objective, shortest_latency):  # no evidence is lacking, so no retry replaces this
        rest = f"the run ended early, and up to {format_count(missing, 'more request')} could have met the limit"
        return build(verdict="inconclusive", sentence=f"{sentence}; but {rest}")
    if doubt := next(_find_doubts(record, requests, objective, is_whole=is_whole), None):
        return build(verdict="inconclusive", sentence=f"{sentence}; but {doubt[0]}", hint=doubt[1], lacks_evidence=True)
    return build(verdict="pass", sentence=sentence)


def describe_errors(requests: Sequence[LoadRequest]) -> str:
    """Return a hint with the most frequent errors of the failed requests, or an empty string if none failed."""
    errors = Counter(request.error for request in requests if request.failed).most_common(3)
    return "the most frequent errors: " + "; ".join(f"{error} ({count:,}×)" for error, count in errors) if errors else ""


def requests_needed(objective: Objective) -> int:
    """Return the fewest requests among which an objective's share or percentile allows one bad request."""
    shares = (objective.failed_share and objective.failed_share.value, objective.percentile and 1 - objective.percentile / 100)
    return max((math.ceil(round(1 / share, 6)) for share in shares if share), default=1)


def _count_missing_requests(record: Record, objective: Objective, *, has_finished: bool) -> int:
    """Return how many more requests the objective's phase could have had, if the run had not ended early."""
    assert record.started is not None
    workload = next(known for known in record.started.plan.scenario.workloads if known.name == objective.indicator)
    assert workload.load
    # A runner that dies loses the requests that are in progress or not yet written.
    recorded_until = record.requests[workload.name][-1].start - (0 if has_finished else workload.timeout.ns)
    left = time_left_in_phase(record, objective.during, at=min(recorded_until, find_planned_end(record)), with_actions=True)
    return math.ceil(workload.load.rate * left / 10**9)


def is_missed(
    requests: Sequence[LoadRequest], objective: Objective, latency_of: Callable[[LoadRequest], float], *, missing: int = 0
) -> bool:
    """Return whether the requests miss the objective, even if ``missing`` further ones had succeeded at once."""
    latencies = [*map(latency_of, requests), *[0] * missing]
    failed = latencies.count(math.inf)
    if objective.failed_count is not UNSET and failed > objective.failed_count:
        return True
    if objective.failed_share is not UNSET and failed > round(objective.failed_share.value * len(latencies), 6):
        return True
    return objective.latency is not UNSET and percentile_of(latencies, objective.percentile or 100) > objective.latency.ns


def _find_doubts(
    record: Record, requests: Sequence[LoadRequest], objective: Objective, *, is_whole: bool
) -> Iterator[tuple[str, str]]:
    """Yield the reasons why requests that prove no failure do not prove a pass either, each with a hint."""
    if unsent := [request for request in requests if request.outcome == "unsent"]:
        count = format_count(len(unsent), "request")
        yield f"{_BEHIND}, and left out {count}: {unsent[0].error}", _BUSY_HINT
    if not is_whole:
        yield "the run ended early", ""
    if is_missed(requests, objective, longest_latency):
        if unknown := [request for request in requests if request.outcome == "unknown"]:
            yield f"the outcome of {format_count(len(unknown), 'request')} is unknown: {unknown[0].error}", _BUSY_HINT
        yield "meshkit-chaos itself may have delayed the slow requests", _BUSY_HINT
    if len(requests) < (needed := requests_needed(objective)):
        yield f"these limits need at least {needed:,} requests", "raise the workload's `rate`, or make the phase longer"
    if stall := describe_changed_timing(record):
        yield f"{stall}, so the run did not follow its plan", ""


def _count(requests: Sequence[LoadRequest], objective: Objective) -> RequestFacts:
    sent = [request for request in requests if request.outcome != "unsent"]
    value = percentile_of(list(map(longest_latency, sent)), objective.percentile) if objective.percentile and sent else math.inf
    return RequestFacts(
        sent=len(sent), failed=sum(one.failed for one in sent), latency=None if value == math.inf else int(value)
    )


def _describe(facts: RequestFacts, objective: Objective, period: str) -> str:
    text = f"{facts.failed:,} of {facts.sent:,} request{'s' * (facts.sent != 1)} failed {period}"
    if objective.failed_count is not UNSET:
        text += f" (limit: {objective.failed_count:,})"
    elif objective.failed_share is not UNSET:
        text += f" ({100 * facts.failed / max(facts.sent, 1):.3g}%; limit: {objective.failed_share})"
    if objective.latency is not UNSET:
        took = "a request that did not succeed" if facts.latency is None else format_duration(facts.latency)
        text += f"; p{objective.percentile:g} was {took} (limit: {format_duration(objective.latency.ns)})"
    return text


def excuse_miss(
    failure: Finding, record: Record, requests: Sequence[LoadRequest], objective: Objective, *, missing: int = 0
) -> Finding:
    """Excuse a miss that disappears once each request is shortened by the time that the test setup can have cost it."""
    used: dict[Cause, None] = {}
    first_failure = next((request for request in requests if request.failed), None)

    behind = [request.start for request in requests if request.outcome == "unsent" and request.delay]

    def met_overload(request: LoadRequest) -> bool:
        """A runner that is far behind sends at twice the rate, and the machine is too busy to time the system."""
        at = bisect_left(behind, request.start - request.latency)
        if found := at < len(behind) and behind[at] <= request.start + request.latency:
            used[Cause.lasting(behind[at], behind[at] + request.latency, _BEHIND, "silence", _BUSY_HINT)] = None
        return found

    @cache
    def overlap(first: int, last: int) -> tuple[int, frozenset[CauseKind]]:
        since, until = first * _EXCUSE_RESOLUTION_NS, (last + 1) * _EXCUSE_RESOLUTION_NS
        causes = [cause for cause in find_causes(record) if cause.start <= until and cause.end >= since]
        used.update(dict.fromkeys(causes))
        delays = [cause for cause in causes if cause.kind != "overrun"]
        return lost_time(delays, since, until), frozenset(cause.kind for cause in causes)

    def excused_latency(request: LoadRequest) -> float:
        own = request.latency - request.delay
        if not request.failed and (objective.latency is UNSET or own <= objective.latency.ns):
            return own
        if request.outcome != "error" and met_overload(request):
            return 0
        lost, kinds = overlap(*(time // _EXCUSE_RESOLUTION_NS for time in (request.start, request.start + request.latency)))
        # A fault that lasted too long explains more bad requests, but not the first. A busy machine explains no error.
        if kinds & {"setup", "election"} or ("overrun" in kinds and request is not first_failure):
            return 0
        return math.inf if request.failed and not (request.outcome == "timeout" and lost > own / 2) else own - lost

    if not (behind or find_causes(record)) or is_missed(requests, objective, excused_latency, missing=missing):
        return failure
    return excuse(failure, list(used), lost_time(list(used), requests[0].start, record.entries[-1].t))
