"""Checks the assumptions that must hold before the objectives of a run mean anything.

The record must be intact, the steady state must hold before the fault, and the fault must take effect. Only facts that the
fault cannot cause count here: traffic that vanishes during the fault is left to the objectives. A run that never reached its
scenario, because of a failed deployment or prerequisite, gets one ``not-run`` finding with the reason.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_count, format_duration, format_list, format_share
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.faults.conditions import NEVER_SERVED, NOT_MEASURED
from meshkit_chaos.plan.nodes import InjectNode
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration, Indicator
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.indicators.tracker import drop_lost_points
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import FaultWindow, PhaseSpan, Record, fault_windows, phase_spans
from meshkit_chaos.verdict.model import Finding, VerdictName
from meshkit_chaos.verdict.objectives.estimator import unsampled_time
from meshkit_chaos.verdict.objectives.stay import bad_share
from meshkit_chaos.verdict.series import effective_kind, missing_metrics_hint, sampling_interval, series_of, to_readings
from meshkit_chaos.verdict.validity.aborts import outcome_of
from meshkit_chaos.verdict.validity.outside_changes import find_outside_changes

_MAX_ID_LENGTH: Final = 64
_ID_SUFFIX: Final = "-by-itself"
FAULT_FREE_HINT: Final = "to observe the system without faults, add this to `scenarios`: "


def format_fault_free_scenario(indicator: str) -> str:
    """Return a one-line YAML item for ``scenarios`` that observes an indicator for two minutes without faults."""
    name = indicator[: _MAX_ID_LENGTH - len(_ID_SUFFIX)].rstrip("-") + _ID_SUFFIX
    title = f"{indicator} stays good without faults"
    return f"- {{id: {name}, title: {title}, steps: [{{wait: 2m}}], objectives: [{{stay: {indicator}, during: hold}}]}}"


SCHEMA = 1
STEADY_STATE_ID = "steady-state-held"
_MIN_ROUNDS = 2
_RESTARTED_HINT = (
    "something restarted the member, such as a deployment, a liveness probe or its process manager; shorten the hold or use "
    "the fault "
    "restart. In an attached environment, set `manager:` or make your action keep the member down"
)


def judge_secret_leaks(record: Record) -> Iterator[Finding]:
    """Yield an ``invalid`` finding if a secret leaked into the run's output, which must then not be shared or trusted."""
    leaks = [(entry.seq, event) for entry, event in record.of(ev.SecretLeaked)]
    if leaks:
        places = format_list(dict.fromkeys(f"{event.secret} in {event.file}" for _, event in leaks))
        hint = "rotate the secret, delete these results, and stop the members from printing or serving it"
        sentence = f"a secret leaked into the run's output: {places}"
        yield assumption_finding("secrets-kept", "invalid", sentence, tuple(seq for seq, _ in leaks), hint=hint)


def judge_not_run(record: Record) -> Finding | None:
    """Return a ``not-run`` finding if the deployment failed or a prerequisite was not met, or else None."""
    for entry, failed in record.of(ev.DeployFailed):
        return assumption_finding(
            "deployed", "not-run", f"the environment could not be deployed: {failed.reason}", (entry.seq,)
        )
    unmet = [(entry.seq, checked) for entry, checked in record.of(ev.PrerequisiteChecked) if not checked.held]
    if not unmet or fault_windows(record):
        return None
    sentence = "a prerequisite is not met: " + format_list(f"{checked.name}: {checked.detail}" for _, checked in unmet)
    return assumption_finding("prerequisites-held", "not-run", sentence, tuple(seq for seq, _ in unmet))


def judge_prerequisites(record: Record) -> Iterator[Finding]:
    """Yield a finding on whether every planned prerequisite was checked. A skipped check does not count as met."""
    if record.started is None:
        return
    planned = len(record.started.plan.scenario.prerequisites)
    checked = tuple(entry.seq for entry, _ in record.of(ev.PrerequisiteChecked))
    if len(checked) < planned:
        sentence = f"{len(checked)} of {format_count(planned, 'prerequisite')} were checked"
        yield assumption_finding("prerequisites-held", "inconclusive", sentence, checked)
    elif planned:
        yield assumption_finding("prerequisites-held", "pass", f"{format_count(planned, 'prerequisite')} met", checked)


def judge_record_integrity(record: Record) -> Finding:
    """Check that the journal starts with a supported ``run.started``, and is complete, ordered and undamaged."""
    problems = list(record.damage)
    started = record.started
    if started is None:
        problems.append("the journal does not begin with run.started")
    elif started.schema != SCHEMA:
        problems.append(f"the journal has schema version {started.schema}; this version reads {SCHEMA}")
    if any(entry.seq != index for index, entry in enumerate(record.entries)):
        problems.append("lines of the journal are missing or out of order")
    if any(later.t < earlier.t for earlier, later in zip(record.entries, record.entries[1:], strict=False)):
        problems.append("the times in the journal go backwards")
    if problems:
        return assumption_finding("record-whole", "invalid", f"the journal is damaged: {format_list(problems)}")
    return assumption_finding("record-whole", "pass", f"the journal is complete: {format_count(len(record.entries), 'line')}")


def judge_steady_state(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield a finding for each steady-state indicator. It must be good in all baseline rounds, and in at least two."""
    span = _baseline_span(record)
    if span is None:
        yield assumption_finding(
            STEADY_STATE_ID, "inconclusive", "the run ended before its baseline, so no steady state was observed"
        )
        return
    if not scenario.steady_state.indicators:
        yield assumption_finding(STEADY_STATE_ID, "inconclusive", "the scenario's steady state has no indicators")
    for name in scenario.steady_state.indicators:
        indicator = next((known for known in scenario.indicators if known.name == name), None)
        if indicator is None:
            yield assumption_finding(
                f"{STEADY_STATE_ID}-{name}", "inconclusive", f"the steady state names the unknown indicator {name!r}"
            )
        else:
            yield _judge_steady_indicator(record, scenario, indicator, span)


def _baseline_span(record: Record) -> PhaseSpan | None:
    """Return the time span of the run's baseline phase, in which the system must be steady before the first fault.

    If no attempt at a baseline was steady, return the whole time spent waiting for one.
    """
    span = next((span for span in phase_spans(record) if span.phase == "baseline"), None)
    if span is None or all(event.held for _, event in _steady_state_checks(record, span)):
        return span
    return replace(span, start=next(entry.t for entry, event in record.of(ev.PhaseEntered) if event.phase == "baseline"))


def _steady_state_checks(record: Record, span: PhaseSpan) -> list[tuple[int, ev.SteadyStateChecked]]:
    """Return the steady-state checks recorded after the start of ``span``, with their sequence numbers."""
    return [(entry.seq, event) for entry, event in record.of(ev.SteadyStateChecked) if entry.seq > span.seq]


def _judge_steady_indicator(record: Record, scenario: Scenario, indicator: Indicator, span: PhaseSpan) -> Finding:
    """Judge whether one indicator was good throughout the baseline ``span``, and add hints if it was not."""
    points = drop_lost_points(
        [one for one in series_of(record, indicator) if one.requested >= span.start and one.end <= span.end]
    )
    checked = [(seq, event) for seq, event in _steady_state_checks(record, span) if event.indicator == indicator.name]
    evidence = (span.seq, *(seq for seq, _ in checked))
    live_failure = next((event.detail for _, event in checked if not event.held), "")
    share = bad_share(points, span, every=sampling_interval(record, indicator), kind=indicator.kind)
    required = _required_span(record, scenario, span)
    verdict, sentence = _steadiness_verdict(points, required, indicator, live_failure, share)
    if verdict == "pass" and (gap := _describe_baseline_gap(record, scenario, indicator, span, required)):
        verdict, sentence = "inconclusive", f"it is not known whether {indicator.name} was good throughout the baseline: {gap}"
    if verdict == "invalid" and scenario.steady_state.within.ns:
        sentence += f"; {_describe_no_steady_period(record, scenario)}"
    hint = missing_metrics_hint(record, indicator.query) if verdict != "pass" else ""
    if verdict != "pass":
        hint = "; ".join(filter(None, (hint, next((event.hint for _, event in checked if event.hint), ""))))
    if verdict == "invalid" and share and not scenario.steady_state.within.ns:
        hint = "; ".join(filter(None, (hint, "to wait for a steady period, set `steady_state: {within: 30s, …}`")))
    if verdict == "invalid" and share:
        hint = "; ".join(filter(None, (hint, FAULT_FREE_HINT + format_fault_free_scenario(indicator.name))))
    return assumption_finding(
        f"{STEADY_STATE_ID}-{indicator.name}", verdict, sentence, evidence, hint=hint, indicator=indicator.name
    )


def _describe_no_steady_period(record: Record, scenario: Scenario) -> str:
    """Explain that no steady period of the required length occurred within the allowed time."""
    steady, offset = scenario.steady_state, record.started.plan.moment if record.started else Duration(0)
    wait = f" ({steady.lasting} plus the injection offset)" if offset.ns else ""
    return f"no steady period of {steady.lasting + offset}{wait} occurred within {steady.within + offset}"


def _required_span(record: Record, scenario: Scenario, span: PhaseSpan) -> PhaseSpan:
    """Return the part of the baseline phase ``span`` in which no sample may be unknown.

    If the injection was delayed by an offset, this is the period of ``steady_state.for`` right before it. Earlier samples may
    be lost, but must not be bad.
    """
    if record.started is None or not record.started.plan.moment.ns:
        return span
    return replace(span, start=max(span.start, span.end - scenario.steady_state.lasting.ns))


def _steadiness_verdict(
    points: Sequence[IndicatorPoint], required: PhaseSpan, indicator: Indicator, live_failure: str, bad_fraction: float
) -> tuple[VerdictName, str]:
    """Return whether an indicator stayed good in its samples before the first fault, as a verdict with an explanation.

    Unknown samples count only within ``required``. ``live_failure`` is the failure that the runner itself recorded, if any.
    ``bad_fraction`` is the share of the time in which the indicator was bad.
    """
    name = indicator.name
    bad = [point for point in points if point.state == "bad"]
    if any(point.state == "good" for point in points):
        points = [point for point in points if point.requested >= required.start or point.state == "bad"]
    unknown = [point for point in points if point.state == "unknown"]
    good = len(points) - len(bad) - len(unknown)
    if bad:
        summary = (
            f"bad in {len(bad)} of {format_count(len(points), 'sample')} of the baseline, {format_share(bad_fraction)} of "
            "the time"
        )
        summary += f" (value {bad[0].value:g}, expected {indicator.band})"
        summary += f": {bad[0].reason}" if bad[0].reason else ""
        return "invalid", f"the steady state did not hold before the fault: {name} was {summary}"
    if live_failure:
        return "invalid", f"the steady state did not hold before the fault: {live_failure}"
    if points and not good:
        return "invalid", f"the steady state never held before the fault: {name} was unknown: {unknown[0].reason}"
    if unknown:
        detail = f"{len(unknown)} of {format_count(len(points), 'sample')} are unknown: {unknown[0].reason}"
        return "inconclusive", f"it is not known whether {name} was good throughout the baseline: {detail}"
    if good < _MIN_ROUNDS:
        detail = f"{format_count(good, 'usable sample')}, but at least {_MIN_ROUNDS} are needed"
        return "inconclusive", f"it is not known whether {name} was good throughout the baseline: {detail}"
    return "pass", f"{name} was good in all {format_count(good, 'sample')} of the baseline"


def _describe_baseline_gap(
    record: Record, scenario: Scenario, indicator: Indicator, span: PhaseSpan, required: PhaseSpan
) -> str:
    """Describe missing samples or a baseline that was too short, or return an empty string if it was fully observed."""
    every = sampling_interval(record, indicator)
    wanted = scenario.steady_state.lasting.ns + (record.started.plan.moment.ns if record.started else 0)
    if span.end - span.start + _MIN_ROUNDS * every < wanted:
        return f"the baseline lasted {format_duration(span.end - span.start)} instead of {format_duration(wanted)}"
    # A round of a recording rule refers to an earlier scrape, which does not make it missing.
    inside = [one for one in series_of(record, indicator) if max(one.start, one.tick) >= required.start and one.end <= span.end]
    points = tuple(drop_lost_points(inside))
    missing = unsampled_time(to_readings(points, indicator.band), every=every, start=required.start, end=span.end)
    if missing and effective_kind(indicator) == "state":
        return f"samples are missing for {format_duration(missing)}"
    return ""


def judge_fault_effects(record: Record) -> Iterator[Finding]:
    """Yield a finding for each planned fault on whether it was injected and took effect on every target."""
    started = record.started
    if started is None:
        return
    windows = {window.node: window for window in fault_windows(record)}
    planned = [node for node in started.plan.nodes if isinstance(node, InjectNode)]
    if not planned:
        yield assumption_finding("fault-bit", "inconclusive", "the plan has no fault, so nothing was injected")
    for node in planned:
        finding = _judge_fault_effect(record, node, windows.get(node.id))
        # An invalid run would hide the failed start.
        spoiled = finding.verdict == "invalid" and _is_spoiled_by_failed_start(record, node)
        yield structs.replace(finding, verdict="inconclusive") if spoiled else finding


def _is_spoiled_by_failed_start(record: Record, node: InjectNode) -> bool:
    """Return whether a member could not start before or during this injection."""
    first = record.first(ev.StartFailed)
    later = (entry.event for entry in record.entries[first[0].seq :]) if first is not None else ()
    return any(isinstance(event, ev.FaultFailed | ev.RevertIntended) and event.node == node.id for event in later)


def _judge_fault_effect(record: Record, node: InjectNode, window: FaultWindow | None) -> Finding:
    name = f"fault-bit-{node.id}"
    failed = [(entry.seq, event.reason) for entry, event in record.of(ev.FaultFailed) if event.node == node.id]
    if failed and any(event.node == node.id and entry.seq < failed[0][0] for entry, event in record.of(ev.StartFailed)):
        sentence = f"{node.step.fault} ({node.id}) was not completed, because a member could not start"
        return assumption_finding(name, "inconclusive", sentence, (failed[0][0],))
    if failed and window is not None and window.restarts and window.started_unready is not None:
        # An invalid run would hide the failure of a `recover` objective.
        sentence = f"{node.step.fault} ({node.id}) started a new process, which did not become ready: {failed[0][1]}"
        return assumption_finding(name, "inconclusive", sentence, (failed[0][0],))
    if failed:
        return assumption_finding(
            name, "invalid", f"{node.step.fault} ({node.id}) could not be injected: {failed[0][1]}", (failed[0][0],)
        )
    if window is None or window.injected is None:
        return _judge_never_injected(record, node, window)
    observations = [(entry.seq, event) for entry, event in record.of(ev.EffectObserved) if event.node == node.id]
    evidence = (*window.seqs, *(seq for seq, _ in observations))
    if window.fault not in CATALOGUE:
        sentence = f"the fault {window.fault} ({node.id}) is unknown here, so the run cannot be evaluated"
        hint = "install its plug-in, or the version of meshkit-chaos that recorded the run"
        return assumption_finding(name, "inconclusive", sentence, evidence, hint=hint)
    if ended := find_lost_effects(record, window):
        detail = format_list(
            f"{event.member} after {format_duration(entry.t - window.injected)}: {event.detail}" for entry, event in ended
        )
        sentence = f"the fault ended early: {node.step.fault} ({node.id}) stopped affecting {detail}"
        hint = next((change.reason for change in find_outside_changes(record)), _RESTARTED_HINT)
        return assumption_finding(name, "invalid", sentence, evidence, hint=hint)
    ineffective = [event for _, event in observations if not event.bit]
    if ineffective:
        members = format_list(f"{event.member}: {event.detail}" for event in ineffective)
        if all(event.detail.startswith((NOT_MEASURED, NEVER_SERVED)) for event in ineffective) or _impact_may_be_missed(
            record, window
        ):
            return assumption_finding(
                name,
                "inconclusive",
                f"the effect of {node.step.fault} ({node.id}) could not be verified on {members}",
                evidence,
            )
        return assumption_finding(
            name, "invalid", f"the fault did not take effect: {node.step.fault} ({node.id}) on {members}", evidence
        )
    unseen = sorted(set(window.members) - {event.member for _, event in observations})
    if unseen and outcome_of(record) != "completed":
        sentence = f"the run ended before the effect of {node.step.fault} ({node.id}) on {format_list(unseen)} was checked"
        return assumption_finding(name, "inconclusive", sentence, evidence)
    if unseen or not window.members:
        detail = format_list(unseen) if unseen else "any member, because it had no targets"
        return assumption_finding(
            name, "invalid", f"no effect of {node.step.fault} ({node.id}) was observed on {detail}", evidence
        )
    targets = format_list(f"{member}{describe_file_damage(record, window, member)}" for member in window.members)
    return assumption_finding(name, "pass", f"{node.step.fault} ({node.id}) took effect on {targets}", evidence)


def describe_file_damage(record: Record, window: FaultWindow, member: str) -> str:
    """Return what an injection did to a member's file, as a suffix in parentheses. It is empty for other faults."""
    if window.fault not in CATALOGUE or "damage-file" not in CATALOGUE[window.fault].pulls:
        return ""
    effects = (event for _, event in record.of(ev.EffectObserved) if (event.node, event.member) == (window.node, member))
    return next((f" ({event.detail})" for event in effects if event.bit), "")


def _impact_may_be_missed(record: Record, window: FaultWindow) -> bool:
    """Return whether a member may have hit a fault's resource limit unnoticed while an indicator turned bad.

    The kernel counts neither rejected file descriptors nor rejected writes. Such a run cannot pass, but a failure in it stands.
    """
    finished = record.last(ev.RunFinished)
    if window.fault not in CATALOGUE or not CATALOGUE[window.fault].toll_may_be_missed:
        return False
    if finished is None or finished[1].outcome != "completed" or window.revert_intended is None:
        return False
    indicators = record.started.plan.scenario.indicators if record.started is not None else ()
    return any(
        before.state != point.state == "bad" and window.intended <= point.end <= window.revert_intended
        for indicator in indicators
        for before, point in pairwise(series_of(record, indicator))
    )


def find_lost_effects(record: Record, window: FaultWindow) -> list[tuple[ev.Entry, ev.EffectObserved]]:
    """Return the observations in which a fault's effect on a member was gone again before the revert."""
    if window.fault not in CATALOGUE or not window.silences or CATALOGUE[window.fault].toll is not None:
        return []  # the effect of a fault with a toll is determined at its end
    observations = [(entry, event) for entry, event in record.of(ev.EffectObserved) if event.node == window.node]
    first_effect = {event.member: entry.seq for entry, event in reversed(observations) if event.bit}
    return [
        (entry, event)
        for entry, event in observations
        if not event.bit and entry.seq > first_effect.get(event.member, entry.seq)
    ]


def _judge_never_injected(record: Record, node: InjectNode, window: FaultWindow | None) -> Finding:
    """Return the finding for a fault that was never injected: invalid if the run completed, else inconclusive."""
    evidence = window.seqs if window else ()
    if not record.crashed and isinstance(record.entries[-1].event, ev.RunFinished):
        finished = record.entries[-1].event
        if finished.outcome == "completed":
            sentence = (
                f"{node.step.fault} ({node.id}) was planned but never injected, although the run is recorded as completed"
            )
            return assumption_finding(f"fault-bit-{node.id}", "invalid", sentence, evidence)
    return assumption_finding(
        f"fault-bit-{node.id}",
        "inconclusive",
        f"{node.step.fault} ({node.id}) was not injected, because the run ended first",
        evidence,
    )


def assumption_finding(
    name: str,
    verdict: VerdictName,
    sentence: str,
    evidence: tuple[int, ...] = (),
    *,
    hint: str = "",
    indicator: str = "",
) -> Finding:
    """Build a finding about a condition for a valid run, such as that the steady state held or a fault took effect."""
    return Finding(
        about="assumption", id=name, verdict=verdict, sentence=sentence, hint=hint, evidence=evidence, indicator=indicator
    )
