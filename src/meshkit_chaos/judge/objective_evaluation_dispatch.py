"""Evaluates objectives by their type, and checks the indicators that a rollback must restore.

An objective that names an unknown indicator is inconclusive, as is everything else that cannot be determined.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import assert_never

from msgspec import structs

from meshkit_chaos.faults import Lift, Unshape
from meshkit_chaos.indicators import IndicatorPoint
from meshkit_chaos.judge.abort_and_crash_findings import judge_outcome
from meshkit_chaos.judge.handover_false_outages import excuse_handovers
from meshkit_chaos.judge.host_overload_exemption import excuse_shortages
from meshkit_chaos.judge.indicator_series import missing_metrics_hint, sampling_interval
from meshkit_chaos.judge.invariant_objectives import judge_always
from meshkit_chaos.judge.recovery_objectives import judge_recovery_time, objective_finding
from meshkit_chaos.judge.recovery_start_points import expected_sampling_end, observation_end, observed_points
from meshkit_chaos.judge.runner_stalls import find_delayed_period, find_late_revert
from meshkit_chaos.judge.stay_within_threshold_objectives import judge_stay
from meshkit_chaos.judge.throttled_helpers import excuse_throttled_helper
from meshkit_chaos.judge.unfinished_upgrade_recoveries import account_for_later_upgrades
from meshkit_chaos.judge.verdict_and_finding_types import Finding, VerdictName
from meshkit_chaos.judge.workload_objectives import judge_consistent
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import ExcusedPeriod, Record, fault_windows, phase_spans
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Indicator, Objective
from meshkit_chaos.text_formatting import format_duration

_FRESH_ROUNDS = 2.5  # the last round may be in flight, and one may be skipped


def judge_objective(record: Record, objective: Objective, scenario: Scenario) -> Finding:
    """Evaluate one objective (SLO) against a run's record, and return the finding.

    The result is inconclusive if a stall of the runner process changed the run's planned timing.
    """
    if objective.on_workload:  # the order of operations is certain, however late the runner was
        return judge_consistent(record, objective)
    indicator = next((known for known in scenario.indicators if known.name == objective.indicator), None)
    if indicator is None:
        sentence = f"objective {objective.id} names the indicator {objective.indicator!r}, which the scenario does not have"
        return objective_finding(objective, "inconclusive", sentence)

    def evaluate(variant: Record) -> Finding:
        """Evaluate the objective on a variant of the record."""
        match objective.form:
            case "converge" | "recover":
                return judge_recovery_time(variant, objective, indicator, scenario.objectives)
            case "stay":
                return judge_stay(variant, objective, indicator)
            case "always":
                return judge_always(variant, objective, indicator)
            case "consistent":
                return judge_consistent(variant, objective)
            case _:
                assert_never(objective.form)

    result = excuse_handovers(record, indicator, evaluate(record), evaluate)
    result = excuse_throttled_helper(record, result, evaluate)
    result = account_for_later_upgrades(result, record, objective, indicator, scenario.objectives)
    if result.verdict == "inconclusive":
        return result
    if delayed := find_late_revert(record):
        reason = f"a stalled runner reverted {delayed} late, so the system had less time than planned before the next injection"
    elif delayed_period := find_delayed_period(record) or (result.verdict == "fail" and _find_unlifted_fault(record)):
        if result.verdict == "fail" and evaluate(replace(record, excused=(*record.excused, delayed_period))).verdict == "fail":
            return result  # it had failed before that period
        reason = f"{delayed_period.reason}, so the run did not follow its plan"
    else:
        return result
    hint = "fix the failed revert, and run it again" if _find_unlifted_fault(record) else "run it again on a less busy machine"
    return structs.replace(result, verdict="inconclusive", sentence=f"{result.sentence}; but {reason}", hint=hint)


def judge_rollback(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield a finding on whether each ``rollback.verify`` indicator was good in the end, if any fault was injected."""
    if not fault_windows(record):
        return
    for name in scenario.rollback.verify:
        indicator = next((known for known in scenario.indicators if known.name == name), None)
        if indicator is None:
            yield Finding(
                about="environment",
                id=f"verify-{name}",
                verdict="inconclusive",
                sentence=f"rollback.verify names the indicator {name!r}, which the scenario does not have",
            )
        else:
            yield excuse_shortages(
                record,
                scenario,
                _judge_restored_indicator(record, indicator),
                partial(_judge_restored_indicator, indicator=indicator),
            )


def _judge_restored_indicator(record: Record, indicator: Indicator) -> Finding:
    """Judge whether an indicator was good in its last sample after the rollback, which must be recent."""
    since, seqs = _rollback_end(record)
    points = observed_points(record, indicator)
    last = next((point for point in reversed(points) if since is not None and point.start >= since), None)
    ended = min(observation_end(record), expected_sampling_end(record))
    name = indicator.name
    verdict: VerdictName
    if since is None:
        verdict, sentence = "inconclusive", f"it is not known whether {name} was good after the rollback: no fault was reverted"
    elif last is None:
        verdict, sentence = (
            "inconclusive",
            f"it is not known whether {name} was good after the rollback: there is no later sample",
        )
    elif last.end + _FRESH_ROUNDS * sampling_interval(record, indicator) < ended:
        ago = format_duration(ended - last.tick)
        verdict, sentence = (
            "inconclusive",
            f"it is not known whether {name} was good at the end: its last sample was taken {ago} earlier",
        )
    elif last.state == "unknown":
        verdict, sentence = "inconclusive", f"it is not known whether {name} was good after the rollback: {last.reason}"
    elif last.state == "bad" and (frozen := _find_member_left_paused(record)):
        verdict, sentence = "inconclusive", f"it is not known whether {name} recovers: the rollback left {frozen} paused"
    elif last.state == "bad" and (unlifted := _find_unlifted_fault(record)):
        verdict, sentence = "inconclusive", f"it is not known whether {name} recovers: {unlifted.reason}"
    elif last.state == "bad" and _was_wait_cut_short(record, last, indicator):
        verdict, sentence = (
            "inconclusive",
            f"it is not known whether {name} recovers: the run was interrupted before its samples covered `rollback.within`",
        )
    elif last.state == "bad":
        verdict, sentence = (
            "fail",
            f"{name} had not recovered after the rollback: {_format_value(last)}, expected {indicator.band}",
        )
        sentence += f" ({last.reason})" if last.reason else ""
    else:
        verdict, sentence = "pass", f"{name} was good after the rollback (its value was {_format_value(last)})"
    return Finding(
        about="environment",
        id=f"verify-{name}",
        verdict=verdict,
        sentence=sentence,
        hint=missing_metrics_hint(record, indicator.query) if verdict == "inconclusive" else "",
        evidence=seqs,
        indicator=name,
    )


def _was_wait_cut_short(record: Record, last: IndicatorPoint, indicator: Indicator) -> bool:
    """Return whether an interrupted run's ``last`` sample precedes the end of the time that the rollback allows.

    The runner may have stopped waiting, or died before it stored its newest samples.
    """
    if record.started is None or judge_outcome(record).verdict == "pass":
        return False
    began = next((span.start for span in phase_spans(record) if span.phase == "verify"), None)
    if began is None:
        return True
    deadline = began + record.started.plan.scenario.rollback.within.ns
    waited = any(entry.t >= deadline for entry, _ in record.of(ev.EnvironmentVerified)) and not record.first(ev.WriterChanged)
    slack = _FRESH_ROUNDS * sampling_interval(record, indicator) + record.started.plan.sample_lag.ns if waited else 0
    return last.end + slack < deadline


def _find_member_left_paused(record: Record) -> str:
    """Return a target that its failed revert left paused, which the system cannot be blamed for, or an empty string."""
    last = record.last(ev.FingerprintTaken)
    states = last[1].members if last is not None and last[1].when == "after" else {}
    targets = (member for window in fault_windows(record) if window.outstanding for member in window.members)
    return next((member for member in targets if member in states and states[member].paused), "")


def _find_unlifted_fault(record: Record) -> ExcusedPeriod | None:
    """Return the time from the first failed revert that left a limit, network rule or custom action in force, or None.

    A revert can also fail because a member or process does not start again, which is the system's own failure.
    """
    final = next((event.members for _, event in record.of(ev.FingerprintTaken) if event.when == "after"), None)
    active = {name for state in (final or {}).values() for name in (*state.layers, *state.conditions)}
    periods = []
    for window in fault_windows(record):
        lifts = any(
            isinstance(call, Unshape) or (isinstance(call, Lift) and call.condition != "hit-process") for call in window.undo
        )
        remains = final is None or any(name.split()[0].rstrip(":") == window.node for name in active)
        if lifts and remains and (failed := _failed_revert_start(record, window.node)) is not None:
            reason = f"{window.node} was still active after its revert had failed"
            periods.append(ExcusedPeriod(start=failed, end=record.entries[-1].t, reason=reason))
    return min(periods, key=lambda period: period.start, default=None)


def _failed_revert_start(record: Record, node: str) -> int | None:
    """Return when the first revert of a fault began, if one failed. The watchdog may have succeeded later."""
    failed = any(event.node == node for _, event in record.of(ev.RevertFailed))
    return next((entry.t for entry, event in record.of(ev.RevertIntended) if failed and event.node == node), None)


def _rollback_end(record: Record) -> tuple[int | None, tuple[int, ...]]:
    """Return when the last revert ended (or else when verification began), and the journal entries that show it."""
    reverts = [(entry.t, entry.seq) for entry, _ in record.of(ev.RevertDone)]
    verify = [(span.start, span.seq) for span in phase_spans(record) if span.phase == "verify"]
    if not reverts:
        return (verify[-1][0], (verify[-1][1],)) if verify else (None, ())
    return reverts[-1][0], tuple(seq for _, seq in (*reverts[-1:], *verify[-1:]))


def _format_value(point: IndicatorPoint) -> str:
    return "no value" if point.value is None else f"{point.value:g}"
