"""Evaluates objectives by their type, and checks the indicators that a rollback must restore.

An objective that names an unknown indicator is inconclusive, as is everything else that cannot be determined.
"""

from collections.abc import Iterator
from functools import partial
from typing import assert_never

from msgspec import UNSET, structs

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration, Indicator, Objective
from meshkit_chaos.verdict.excuses.causes import find_causes
from meshkit_chaos.verdict.excuses.findings import excuse_anomalies, excuse_expired_wait, excuse_outages, excuse_split_outage
from meshkit_chaos.verdict.failure_causes import VERIFY_PREFIX
from meshkit_chaos.verdict.indicators import IndicatorPoint, is_unstable
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record, fault_windows, phase_spans
from meshkit_chaos.verdict.model import Finding, VerdictName
from meshkit_chaos.verdict.objectives.amplification import judge_amplification
from meshkit_chaos.verdict.objectives.invariants import judge_always
from meshkit_chaos.verdict.objectives.origins import expected_sampling_end, observation_end, observed_points
from meshkit_chaos.verdict.objectives.recovery import judge_recovery_time, objective_finding
from meshkit_chaos.verdict.objectives.request_load import judge_serve
from meshkit_chaos.verdict.objectives.rollouts import account_for_later_upgrades, limit_rollout_outages
from meshkit_chaos.verdict.objectives.stay import judge_stay
from meshkit_chaos.verdict.objectives.unseen_faults import require_visible_fault
from meshkit_chaos.verdict.objectives.workloads import judge_consistent
from meshkit_chaos.verdict.series import missing_metrics_hint, sampling_interval
from meshkit_chaos.verdict.validity.aborts import judge_outcome
from meshkit_chaos.verdict.validity.late_steps import describe_changed_timing

_FRESH_ROUNDS = 2.5  # the last round may be in flight, and one may be skipped


def judge_objective(record: Record, objective: Objective, scenario: Scenario) -> Finding:
    """Evaluate one objective (SLO) against a run's record, and return the finding."""
    match objective.form:
        case "converge" | "recover" | "stay" | "always":
            return _judge_on_indicator(record, objective, scenario)
        case "consistent":
            return excuse_anomalies(judge_consistent(record, objective), record, partial(judge_consistent, objective=objective))
        case "serve":
            return judge_serve(record, objective)
        case "amplification":
            return judge_amplification(record, objective)
        case _:
            assert_never(objective.form)


def _judge_on_indicator(record: Record, objective: Objective, scenario: Scenario) -> Finding:
    indicator = next((known for known in scenario.indicators if known.name == objective.indicator), None)
    if indicator is None:
        sentence = f"objective {objective.id} names the indicator {objective.indicator!r}, which the scenario does not have"
        return objective_finding(objective, "inconclusive", sentence)

    def evaluate(variant: Record) -> Finding:
        match objective.form:
            case "converge" | "recover":
                found = judge_recovery_time(variant, objective, indicator, scenario.objectives)
            case "stay":
                found = judge_stay(variant, objective, indicator)
            case "always":
                found = judge_always(variant, objective, indicator)
            case _:
                raise AssertionError(f"`{objective.form}` is not an objective on an indicator")
        return limit_rollout_outages(found, variant, objective, indicator)

    result = account_for_later_upgrades(evaluate(record), record, objective, indicator, scenario.objectives)
    result = _mention_page_age(require_visible_fault(result, record, indicator, objective), record, indicator)
    if result.verdict == "pass" and (stall := describe_changed_timing(record)):
        sentence = f"{result.sentence}; but {stall}, so the run did not follow its plan"
        return structs.replace(result, verdict="inconclusive", sentence=sentence, lacks_evidence=True)
    if objective.type.measures != "recovery":
        result = excuse_split_outage(result, record, indicator)
    return excuse_outages(result, record, objective, indicator, evaluate)


def _mention_page_age(result: Finding, record: Record, indicator: Indicator) -> Finding:
    """Add a hint to an undecided measurement that the default age of metrics pages has made less precise."""
    if result.verdict != "inconclusive" or not (result.measured or result.share) or record.started is None:
        return result
    plan = record.started.plan
    is_declared = plan.environment.metrics is not None and plan.environment.metrics.page_age is not UNSET
    if is_declared or not any(point.cached for point in observed_points(record, indicator)):
        return result
    hint = f"metrics pages count as up to {plan.page_age} old; if your exporter has no cache, set `metrics.page_age: 0s`"
    return structs.replace(result, hint="; ".join(filter(None, (result.hint, hint))))


def judge_rollback(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield a finding on whether each ``rollback.verify`` indicator was good in the end, if any fault was injected."""
    if not fault_windows(record):
        return
    for name in scenario.verified_indicators:
        indicator = next((known for known in scenario.indicators if known.name == name), None)
        if indicator is None:
            yield Finding(
                about="environment",
                id=VERIFY_PREFIX + name,
                verdict="inconclusive",
                sentence=f"rollback.verify names the indicator {name!r}, which the scenario does not have",
            )
        else:
            since, until = _rollback_end(record)[0] or 0, observation_end(record)
            since = max([since, *(point.start for point in observed_points(record, indicator) if point.state == "good")])
            finding = _judge_restored_indicator(record, indicator, scenario.rollback.lasting or Duration(0))
            finding = require_visible_fault(finding, record, indicator)
            yield excuse_expired_wait(finding, find_causes(record), since=since, until=until)


def _judge_restored_indicator(record: Record, indicator: Indicator, lasting: Duration) -> Finding:
    """Judge whether an indicator had been good for ``lasting`` in its last sample after the rollback, which must be recent."""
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
    elif is_unstable(points, since=since, lasting=lasting.ns):
        verdict = "inconclusive" if _was_wait_cut_short(record, last, indicator) else "fail"
        sentence = f"{name} kept going bad after the rollback"
    else:
        verdict, sentence = "pass", f"{name} was good after the rollback (its value was {_format_value(last)})"
    return Finding(
        about="environment",
        id=VERIFY_PREFIX + name,
        verdict=verdict,
        sentence=sentence,
        hint=missing_metrics_hint(record, indicator.query) if verdict == "inconclusive" else "",
        evidence=seqs,
        indicator=name,
        lacks_evidence=(verdict == "inconclusive" and (last is None or last.state != "bad")) or UNSET,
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


def _rollback_end(record: Record) -> tuple[int | None, tuple[int, ...]]:
    """Return when the last revert ended (or else when verification began), and the journal entries that show it."""
    reverts = [(entry.t, entry.seq) for entry, _ in record.of(ev.RevertDone)]
    verify = [(span.start, span.seq) for span in phase_spans(record) if span.phase == "verify"]
    if not reverts:
        return (verify[-1][0], (verify[-1][1],)) if verify else (None, ())
    return reverts[-1][0], tuple(seq for _, seq in (*reverts[-1:], *verify[-1:]))


def _format_value(point: IndicatorPoint) -> str:
    return "no value" if point.value is None else f"{point.value:g}"
