"""Checks that request loads worked before the first fault, and that loads and workloads work again after the rollback."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from msgspec import UNSET, structs

from meshkit_chaos.base.formatting import format_count, format_duration, format_list
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Objective, Ratio
from meshkit_chaos.verdict.excuses.causes import find_causes
from meshkit_chaos.verdict.excuses.findings import excuse_expired_wait
from meshkit_chaos.verdict.failure_causes import VERIFY_PREFIX
from meshkit_chaos.verdict.injection_windows import find_injections
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record, phase_spans
from meshkit_chaos.verdict.journal.requests import LoadRequest
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.request_load import (
    describe_errors,
    excuse_miss,
    is_missed,
    longest_latency,
    requests_of,
    shortest_latency,
)

_MORE_TIME_HINT: Final = "if it only needs more time, raise `rollback.within`"


def limits_after_rollback(record: Record, scenario: Scenario, load: str) -> list[Objective]:
    """Return the blocking objectives on a load. A number of failed requests becomes the share of its period that it allows."""
    limits, began = [], _verification_start(record)
    for objective in scenario.objectives:
        if (objective.form, objective.indicator) != ("serve", load) or objective.informational:
            continue
        if objective.failed_count is UNSET:
            limits.append(objective)
        else:
            earlier = (request for request in requests_of(record, objective) if request.start + request.latency < began)
            share = min(1.0, objective.failed_count / max(1, sum(request.outcome != "unsent" for request in earlier)))
            limits.append(structs.replace(objective, failed_count=UNSET, failed_share=Ratio(share)))
    return limits


def meets_limits(requests: Sequence[LoadRequest], limits: Sequence[Objective]) -> bool:
    """Return whether requests prove that a load works: one succeeded, and no doubt can make them miss a limit."""
    has_success = any(request.outcome == "ok" for request in requests)
    return has_success and not any(is_missed(requests, limit, longest_latency) for limit in limits)


def find_failed_baseline(record: Record, load: str) -> list[LoadRequest]:
    """Return a load's requests from before the first fault if all of them failed, or else nothing."""
    if not (injections := find_injections(record)):
        return []
    baseline = next((span.start for span in phase_spans(record) if span.phase == "baseline"), 0)
    before = [request for request in record.requests.get(load, ()) if request.start + request.latency < injections[0].intended]
    requests = [request for request in before if request.start >= baseline] or before
    has_success = any(request.outcome == "ok" for request in requests)
    return [] if has_success else [request for request in requests if request.failed]


def judge_baseline_loads(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield an invalid finding for each load of a blocking objective that never succeeded in the baseline."""
    if scenario.rollback.workloads is UNSET:  # the plan is older than this rule
        return
    for name in scenario.blocking_workloads:
        if failed := find_failed_baseline(record, name):
            yield Finding(
                about="assumption",
                id=f"load-worked-{name}",
                verdict="invalid",
                sentence=f"{name} never succeeded in the baseline: {format_count(len(failed), 'request')} failed",
                hint=f"{describe_errors(failed)}; check the load's request, and the `status` that it expects",
            )


def judge_restored_workloads(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield a finding for each load and workload that the run verified after the rollback."""
    checks = {event.workload: (entry, event) for entry, event in record.of(ev.WorkloadVerified)}
    for workload in scenario.workloads:
        if workload.name not in checks or workload.name not in scenario.verified_workloads:
            continue
        entry, check = checks[workload.name]
        finding = _judge_load(record, scenario, check) if workload.load else _judge_operations(check)
        began = _verification_start(record)
        yield excuse_expired_wait(
            structs.replace(finding, evidence=(entry.seq,)), find_causes(record), since=began, until=entry.t
        )


def _verification_start(record: Record) -> int:
    return next((span.start for span in phase_spans(record) if span.phase == "verify"), record.entries[-1].t)


def _judge_operations(check: ev.WorkloadVerified) -> Finding:
    name, build = check.workload, partial(Finding, about="environment", id=VERIFY_PREFIX + check.workload)
    if not check.unsuccessful:
        return build(verdict="pass", sentence=f"every kind of operation of {name} succeeded after the rollback")
    kinds = format_list(f"`{kind}`" + (f" ({error})" if error else "") for kind, error in check.unsuccessful.items())
    waited = format_duration(check.end - check.start)
    sentence = f"{name} had not recovered after the rollback: for {waited}, there was no successful {kinds}"
    return build(verdict="fail", sentence=sentence, hint=_MORE_TIME_HINT)


def _judge_load(record: Record, scenario: Scenario, check: ev.WorkloadVerified) -> Finding:
    name, build = check.workload, partial(Finding, about="environment", id=VERIFY_PREFIX + check.workload)
    period = (request for request in record.requests.get(name, ()) if check.start <= request.start < check.end)
    requests = [request for request in period if request.outcome != "unsent"]
    limits, failed = limits_after_rollback(record, scenario, name), sum(request.failed for request in requests)
    counts = f"{failed:,} of the last {format_count(len(requests), 'request')} failed"
    if meets_limits(requests, limits) and check.unsuccessful and failed:
        silent = f"most failed on {format_list(check.unsuccessful)}, so fewer members serve it than in the baseline"
        sentence = f"{name} had not recovered after the rollback: {counts}, and {silent}"
        return build(verdict="fail", sentence=sentence, hint=f"{describe_errors(requests)}; {_MORE_TIME_HINT}")
    if meets_limits(requests, limits):
        return build(verdict="pass", sentence=f"{name} met its limits after the rollback: {counts}")
    missed = next((limit for limit in limits if requests and is_missed(requests, limit, shortest_latency)), None)
    if missed is None and not (requests and failed == len(requests)):
        sentence = f"it is not known whether {name} recovered after the rollback: meshkit-chaos itself delayed or lost requests"
        return build(verdict="inconclusive", sentence=sentence, lacks_evidence=True)
    sentence = f"{name} had not recovered after the rollback: {counts}{_describe_limit(requests, missed)}"
    failure = build(
        verdict="fail", sentence=sentence, hint="; ".join(filter(None, (describe_errors(requests), _MORE_TIME_HINT)))
    )
    return excuse_miss(failure, record, requests, missed) if missed else failure


def _describe_limit(requests: Sequence[LoadRequest], missed: Objective | None) -> str:
    if missed is None:
        return ""
    if missed.latency is UNSET or is_missed(requests, structs.replace(missed, latency=UNSET), shortest_latency):
        return f" (limit: {100 * missed.failed_share.value:.3g}%)" if missed.failed_share is not UNSET else ""
    return f", and p{missed.percentile or 100:g} was over the limit of {format_duration(missed.latency.ns)}"
