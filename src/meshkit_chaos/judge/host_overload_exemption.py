"""Keeps failures that an overloaded machine may have caused from being blamed on the system under test.

Bad samples count as unknown, never as good, while other programs starved the machine, and for the allowed recovery time
afterwards. A failure stands if it remains without those samples.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.judge.host_resource_shortages import Shortage, describe_member_overload, find_shortages
from meshkit_chaos.judge.indicator_series import series_of
from meshkit_chaos.judge.outside_changes import find_outside_changes, find_replacements
from meshkit_chaos.judge.runner_stalls import describe_lateness
from meshkit_chaos.judge.verdict_and_finding_types import Finding, VerdictName
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import ExcusedPeriod, Record
from meshkit_chaos.run_journal.gateway_outage_finder import find_gateway_outages
from meshkit_chaos.run_journal.host_metric_names import MACHINE
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.text_formatting import format_duration, format_list

MACHINE_RESOURCES_ID: Final = "machine-had-enough"
EXCUSED: Final = "this does not count as a failure of the system"
_RESOURCE_NAMES: Final = {"processor": "CPU", "disk": "disk I/O"}
_STEADY_STATE_PREFIX: Final = "steady-state-held"
_VERIFY_PREFIX: Final = "verify-"
_SHORTAGE_LEAD_NS: Final = 10**9
"""How much earlier a shortage may have begun, within a measuring interval whose average does not show it."""
_DEFAULT_RECOVERY_NS: Final = 5 * 10**9
"""How long the system may take to recover from a shortage, if no objective sets a limit."""
_HINT: Final = "run again when the machine is less busy, or on a larger machine; `doctor` shows how many members it can handle"


def excuse_shortages(record: Record, scenario: Scenario, result: Finding, rejudge: Callable[[Record], Finding]) -> Finding:
    """Make a failed objective inconclusive if it failed only while the test machine was short of resources.

    The same applies after an outage of the gateway to the members, or a change from outside the run. ``rejudge`` evaluates the
    same objective on a record in which the bad samples of those periods count as unknown.
    """
    if result.verdict != "fail":
        return result
    erasures = find_replacements(record, only_erasing=True)
    if erasures and any(one.id == result.id and one.on_workload for one in scenario.objectives):
        sentence, hint = f"{result.sentence}; {EXCUSED}: {erasures[0].reason}", "use a persistent volume, or no resource limit"
        return structs.replace(result, verdict="inconclusive", sentence=sentence, hint=hint)
    periods = find_shortages(record)
    disturbed = find_gateway_outages(record) + find_outside_changes(record) + find_replacements(record)
    if not periods and not disturbed:
        return result
    limits = [one.within.ns for one in scenario.objectives if one.within is not None and one.indicator == result.indicator]
    recovery_ns = max(limits, default=_DEFAULT_RECOVERY_NS)
    excused = disturbed + tuple(
        ExcusedPeriod(start=one.start - _SHORTAGE_LEAD_NS, end=one.end + recovery_ns, reason=_describe_shortage(one))
        for one in periods
    )
    rejudged = rejudge(replace(record, excused=excused))
    if rejudged.verdict == "fail":
        return result
    reasons = format_list(dict.fromkeys(one.reason for one in excused))
    sentence = f"{result.sentence}; {EXCUSED}: {reasons}"
    hint = "; ".join(filter(None, [rejudged.hint, _HINT if periods else ""]))
    return structs.replace(rejudged, verdict="inconclusive", sentence=sentence, hint=hint)


def judge_machine_resources(record: Record, findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yield a finding on whether the test machine had enough CPU, memory and disk, or nothing if that was not recorded.

    It is inconclusive if a shortage, or delays in the runner process, may explain undecided ``findings``.
    """
    rounds, periods = record.samples.rounds_of(MACHINE), find_shortages(record)
    if record.first(ev.SignalReceived):  # an interrupted run has no pass on any machine
        findings = [one for one in findings if EXCUSED in one.sentence]
    if not periods and (rounds or record.first(ev.RunnerStalled)) and (late := describe_lateness(record)):
        affected = format_list(one.id for one in findings if _may_be_affected(one) and _was_ever_known(record, one.indicator))
        if affected:
            yield _machine_finding("inconclusive", f"{late}, which may be why there is no verdict ({affected})", hint=_HINT)
        else:
            yield _machine_finding("pass", f"{late}; this did not affect any verdict")
        return
    if not rounds:
        return
    if not periods and (overload := describe_member_overload(record)):
        yield _machine_finding("pass", f"{overload}; this does not change any verdict", hint=_HINT)
        return
    if not periods:
        unreported = format_list(f"{what} ({why})" for what, why in rounds[-1].failed.items())
        sentence = "the machine had enough CPU, memory and disk"
        yield _machine_finding(
            "pass", sentence + (f", as far as could be measured; it does not report {unreported}" if unreported else "")
        )
        return
    summary = format_list(_summarize_shortages(record, resource) for resource in dict.fromkeys(one.resource for one in periods))
    affected = format_list(one.id for one in findings if _may_be_affected(one))
    if affected:
        yield _machine_finding(
            "inconclusive", f"{summary}, so the system's behaviour with enough resources is unknown ({affected})", hint=_HINT
        )
    else:
        yield _machine_finding("pass", f"{summary}; this did not affect any verdict")


def _may_be_affected(result: Finding) -> bool:
    """Return whether a finding is undecided in a way that a resource shortage could explain."""
    undecided = result.verdict in ("inconclusive", "invalid")
    return undecided and (result.about == "objective" or result.id.startswith((_STEADY_STATE_PREFIX, _VERIFY_PREFIX)))


def _was_ever_known(record: Record, name: str) -> bool:
    """Return whether the named indicator had any known sample.

    An indicator without data, such as a misspelt metric, is not the runner's fault.
    """
    indicators = record.started.plan.scenario.indicators if record.started is not None else ()
    return any(point.state != "unknown" for one in indicators if one.name == name for point in series_of(record, one))


def _machine_finding(verdict: VerdictName, sentence: str, *, hint: str = "") -> Finding:
    """Build the finding about the machine's resources."""
    return Finding(about="assumption", id=MACHINE_RESOURCES_ID, verdict=verdict, sentence=sentence, hint=hint)


def _summarize_shortages(record: Record, resource: str) -> str:
    """Describe how long the machine was short of a resource in total, and the cause of the longest shortage."""
    periods = [one for one in find_shortages(record) if one.resource == resource]
    longest = max(periods, key=lambda one: one.end - one.start)
    total = sum(one.end - one.start for one in periods)
    return f"the machine was short of {_RESOURCE_NAMES.get(resource, resource)} for {format_duration(total)}: {longest.reason}"


def _describe_shortage(shortage: Shortage) -> str:
    return f"the machine was short of {_RESOURCE_NAMES.get(shortage.resource, shortage.resource)}: {shortage.reason}"
