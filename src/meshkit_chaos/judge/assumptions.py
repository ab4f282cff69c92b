"""Checks the assumptions that must hold before a run's objectives mean anything.

The record must be intact, the steady state must hold before the fault, and the fault must take effect. Only facts that the
fault cannot cause count here: traffic that vanishes during the fault is left to the objectives. A run that never reached its
scenario, because of a failed deployment or prerequisite, gets one ``not-run`` finding with the reason.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.faults.conditions import NOT_MEASURED
from meshkit_chaos.indicators import IndicatorPoint
from meshkit_chaos.indicators.following import without_lost
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.record import FaultWindow, PhaseSpan, Record, fault_windows, phase_spans
from meshkit_chaos.judge.estimator import missing_rounds
from meshkit_chaos.judge.indicators import every_of, instants_of, judged_as, near_names, series_of
from meshkit_chaos.judge.phrases import counted, listed, say, say_share
from meshkit_chaos.judge.pinning import PASTE, quiet_scenario
from meshkit_chaos.judge.shares import bad_share
from meshkit_chaos.judge.verdict import Finding, VerdictName
from meshkit_chaos.plan.model import InjectNode
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration, Indicator

SCHEMA = 1
_LEAST_ROUNDS = 2
_HELD_HINT = (
    "something restarted the member, such as its process manager; set `manager:` in the environment file, make your action "
    "keep the member down, or use the fault restart"
)


def secrets_kept(record: Record) -> Iterator[Finding]:
    """Yield an ``invalid`` finding if a secret leaked into the run's output, which must then not be shared or trusted."""
    leaks = [(entry.seq, event) for entry, event in record.of(ev.SecretLeaked)]
    if leaks:
        told = listed(dict.fromkeys(f"{event.secret} in {event.file}" for _, event in leaks))
        hint = "rotate the secret, delete these results, and stop the members from printing or serving it"
        sentence = f"a secret leaked into the run's output: {told}"
        yield assumption("secrets-kept", "invalid", sentence, tuple(seq for seq, _ in leaks), hint=hint)


def not_run(record: Record) -> Finding | None:
    """Return a ``not-run`` finding if the deployment failed or a prerequisite was not met, or else None."""
    for entry, failed in record.of(ev.DeployFailed):
        return assumption("deployed", "not-run", f"the environment could not be deployed: {failed.reason}", (entry.seq,))
    wrong = [(entry.seq, checked) for entry, checked in record.of(ev.PrerequisiteChecked) if not checked.held]
    if not wrong or fault_windows(record):
        return None
    sentence = "a prerequisite is not met: " + listed(f"{checked.name}: {checked.detail}" for _, checked in wrong)
    return assumption("prerequisites-held", "not-run", sentence, tuple(seq for seq, _ in wrong))


def prerequisites_checked(record: Record) -> Iterator[Finding]:
    """Yield a finding on whether every planned prerequisite was checked. A skipped check does not count as met."""
    if record.started is None:
        return
    planned = len(record.started.plan.scenario.prerequisites)
    checked = tuple(entry.seq for entry, _ in record.of(ev.PrerequisiteChecked))
    if len(checked) < planned:
        told = f"{len(checked)} of {counted(planned, 'prerequisite')} were checked"
        yield assumption("prerequisites-held", "inconclusive", told, checked)
    elif planned:
        yield assumption("prerequisites-held", "pass", f"{counted(planned, 'prerequisite')} met", checked)


def record_whole(record: Record) -> Finding:
    """Check that the journal starts with a supported ``run.started``, and is complete, ordered and undamaged."""
    complaints = list(record.damage)
    started = record.started
    if started is None:
        complaints.append("the journal does not begin with run.started")
    elif started.schema != SCHEMA:
        complaints.append(f"the journal has schema version {started.schema}; this version reads {SCHEMA}")
    if any(entry.seq != place for place, entry in enumerate(record.entries)):
        complaints.append("lines of the journal are missing or out of order")
    if any(later.t < earlier.t for earlier, later in zip(record.entries, record.entries[1:], strict=False)):
        complaints.append("the times in the journal go backwards")
    if complaints:
        return assumption("record-whole", "invalid", f"the journal is damaged: {listed(complaints)}")
    return assumption("record-whole", "pass", f"the journal is complete: {counted(len(record.entries), 'line')}")


def steady_state(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield a finding for each steady-state indicator. It must be good in all baseline rounds, and in at least two."""
    span = _baseline(record)
    if span is None:
        yield assumption(
            "steady-state-held", "inconclusive", "the run ended before its baseline, so no steady state was observed"
        )
        return
    if not scenario.steady_state.indicators:
        yield assumption("steady-state-held", "inconclusive", "the scenario's steady state has no indicators")
    for name in scenario.steady_state.indicators:
        indicator = next((known for known in scenario.indicators if known.name == name), None)
        if indicator is None:
            yield assumption(
                f"steady-state-held-{name}", "inconclusive", f"the steady state names the unknown indicator {name!r}"
            )
        else:
            yield _steady(record, scenario, indicator, span)


def _baseline(record: Record) -> PhaseSpan | None:
    """Return the baseline that was steady or, if none was, the whole time spent waiting for one."""
    span = next((span for span in phase_spans(record) if span.phase == "baseline"), None)
    if span is None or all(event.held for _, event in _checks(record, span)):
        return span
    return replace(span, start=next(entry.t for entry, event in record.of(ev.PhaseEntered) if event.phase == "baseline"))


def _checks(record: Record, span: PhaseSpan) -> list[tuple[int, ev.SteadyStateChecked]]:
    """Return the steady-state checks recorded after the start of ``span``, with their sequence numbers."""
    return [(entry.seq, event) for entry, event in record.of(ev.SteadyStateChecked) if entry.seq > span.seq]


def _steady(record: Record, scenario: Scenario, indicator: Indicator, span: PhaseSpan) -> Finding:
    """Judge whether one indicator was good throughout the baseline ``span``, and add hints if it was not."""
    points = without_lost([one for one in series_of(record, indicator) if one.start >= span.start and one.end <= span.end])
    checked = [(seq, event) for seq, event in _checks(record, span) if event.indicator == indicator.name]
    evidence = (span.seq, *(seq for seq, _ in checked))
    refused = next((event.detail for _, event in checked if not event.held), "")
    share = bad_share(points, span, every=every_of(record, indicator), kind=indicator.kind)
    proving = _proving(record, scenario, span)
    verdict, sentence = _steadiness(points, proving, indicator, refused, share)
    if verdict == "pass" and (gap := _unwatched(record, scenario, indicator, span, proving)):
        verdict, sentence = "inconclusive", f"it is not known whether {indicator.name} was good throughout the baseline: {gap}"
    if verdict == "invalid" and scenario.steady_state.within.ns:
        sentence += f"; {_no_stretch(record, scenario)}"
    hint = near_names(record, indicator.query) if verdict != "pass" else ""
    if verdict == "invalid" and share and not scenario.steady_state.within.ns:
        hint = "; ".join(filter(None, (hint, "to wait for a steady period, set `steady_state: {within: 30s, …}`")))
    if verdict == "invalid" and share:
        hint = "; ".join(filter(None, (hint, PASTE + quiet_scenario(indicator.name))))
    return assumption(f"steady-state-held-{indicator.name}", verdict, sentence, evidence, hint=hint, indicator=indicator.name)


def _no_stretch(record: Record, scenario: Scenario) -> str:
    """Explain that no steady period of the required length occurred within the allowed time."""
    steady, moment = scenario.steady_state, record.started.plan.moment if record.started else Duration(0)
    wait = f" ({steady.lasting} plus the injection offset)" if moment.ns else ""
    return f"no steady period of {steady.lasting + moment}{wait} occurred within {steady.within + moment}"


def _proving(record: Record, scenario: Scenario, span: PhaseSpan) -> PhaseSpan:
    """Return the part of the baseline in which no round may be unknown.

    With an injection offset, this is the period of ``steady_state.for`` right before the injection. Earlier rounds may be lost,
    but must not be bad.
    """
    if record.started is None or not record.started.plan.moment.ns:
        return span
    return replace(span, start=max(span.start, span.end - scenario.steady_state.lasting.ns))


def _steadiness(
    points: Sequence[IndicatorPoint], proving: PhaseSpan, indicator: Indicator, refused: str, share: float
) -> tuple[VerdictName, str]:
    """Return the verdict and its explanation for one indicator's baseline points.

    Unknown points count only within ``required``. ``live_failure`` is the failure that the runner itself recorded, if any.
    """
    name = indicator.name
    bad = [point for point in points if point.state == "bad"]
    if any(point.state == "good" for point in points):
        points = [point for point in points if point.start >= proving.start or point.state == "bad"]
    unknown = [point for point in points if point.state == "unknown"]
    good = len(points) - len(bad) - len(unknown)
    if bad:
        seen = f"bad in {len(bad)} of {counted(len(points), 'sample')} of the baseline, {say_share(share)} of the time"
        seen += f" (value {bad[0].value:g}, expected {indicator.band})"
        seen += f": {bad[0].reason}" if bad[0].reason else ""
        return "invalid", f"the steady state did not hold before the fault: {name} was {seen}"
    if refused:
        return "invalid", f"the steady state did not hold before the fault: {refused}"
    if points and not good:
        return "invalid", f"the steady state never held before the fault: {name} was unknown: {unknown[0].reason}"
    if unknown:
        told = f"{len(unknown)} of {counted(len(points), 'sample')} are unknown: {unknown[0].reason}"
        return "inconclusive", f"it is not known whether {name} was good throughout the baseline: {told}"
    if good < _LEAST_ROUNDS:
        told = f"{counted(good, 'usable sample')}, but at least {_LEAST_ROUNDS} are needed"
        return "inconclusive", f"it is not known whether {name} was good throughout the baseline: {told}"
    return "pass", f"{name} was good in all {counted(good, 'sample')} of the baseline"


def _unwatched(record: Record, scenario: Scenario, indicator: Indicator, span: PhaseSpan, proving: PhaseSpan) -> str:
    """Describe missing samples or a baseline that was too short, or return an empty string if it was fully observed."""
    every = every_of(record, indicator)
    wanted = scenario.steady_state.lasting.ns + (record.started.plan.moment.ns if record.started else 0)
    if span.end - span.start + _LEAST_ROUNDS * every < wanted:
        return f"the baseline lasted {say(span.end - span.start)} instead of {say(wanted)}"
    # A round of a recording rule refers to an earlier scrape, which does not make it missing.
    inside = [one for one in series_of(record, indicator) if max(one.start, one.tick) >= proving.start and one.end <= span.end]
    near = tuple(without_lost(inside))
    missing = missing_rounds(instants_of(near, indicator.band), every=every, start=proving.start, end=span.end)
    if missing and judged_as(indicator) == "state":
        return f"samples are missing for {say(missing)}"
    return ""


def faults_bit(record: Record) -> Iterator[Finding]:
    """Yield a finding for each planned fault on whether it was injected and took effect on every target."""
    started = record.started
    if started is None:
        return
    windows = {window.node: window for window in fault_windows(record)}
    planned = [node for node in started.plan.nodes if isinstance(node, InjectNode)]
    if not planned:
        yield assumption("fault-bit", "inconclusive", "the plan has no fault, so nothing was injected")
    for node in planned:
        yield _bit(record, node, windows.get(node.id))


def _bit(record: Record, node: InjectNode, window: FaultWindow | None) -> Finding:
    """Judge whether the fault of one inject node was injected, took effect on all targets, and lasted."""
    name = f"fault-bit-{node.id}"
    failed = [(entry.seq, event.reason) for entry, event in record.of(ev.FaultFailed) if event.node == node.id]
    if failed:
        return assumption(
            name, "invalid", f"{node.step.fault} ({node.id}) could not be injected: {failed[0][1]}", (failed[0][0],)
        )
    if window is None or window.injected is None:
        return _never_injected(record, node, window)
    seen = [(entry.seq, event) for entry, event in record.of(ev.EffectObserved) if event.node == node.id]
    evidence = (*window.seqs, *(seq for seq, _ in seen))
    if window.fault not in CATALOGUE:
        sentence = f"the fault {window.fault} ({node.id}) is unknown here, so the run cannot be evaluated"
        hint = "install its plug-in, or the version of meshkit-chaos that recorded the run"
        return assumption(name, "inconclusive", sentence, evidence, hint=hint)
    has_toll = CATALOGUE[window.fault].toll is not None  # its effect is determined at its end
    if window.silences and not has_toll and (ended := _ended_early(record, window)):
        told = listed(f"{event.member} after {say(entry.t - window.injected)}: {event.detail}" for entry, event in ended)
        sentence = f"the fault ended early: {node.step.fault} ({node.id}) stopped affecting {told}"
        return assumption(name, "invalid", sentence, evidence, hint=_HELD_HINT)
    blunt = [event for _, event in seen if not event.bit]
    if blunt:
        members = listed(f"{event.member}: {event.detail}" for event in blunt)
        if all(event.detail.startswith(NOT_MEASURED) for event in blunt) or _toll_may_be_missed(record, window):
            return assumption(
                name,
                "inconclusive",
                f"the effect of {node.step.fault} ({node.id}) could not be verified on {members}",
                evidence,
            )
        return assumption(
            name, "invalid", f"the fault did not take effect: {node.step.fault} ({node.id}) on {members}", evidence
        )
    unseen = sorted(set(window.members) - {event.member for _, event in seen})
    if unseen or not window.members:
        told = listed(unseen) if unseen else "any member, because it had no targets"
        return assumption(name, "invalid", f"no effect of {node.step.fault} ({node.id}) was observed on {told}", evidence)
    return assumption(name, "pass", f"{node.step.fault} ({node.id}) took effect on {listed(window.members)}", evidence)


def _toll_may_be_missed(record: Record, window: FaultWindow) -> bool:
    """Return whether a member may have hit a fault's resource limit unnoticed while an indicator turned bad.

    The kernel counts neither rejected file descriptors nor rejected writes. Such a run cannot pass, but a failure in it stands.
    """
    finished = record.last(ev.RunFinished)
    if window.fault not in CATALOGUE or not CATALOGUE[window.fault].toll_may_be_missed:
        return False
    if finished is None or finished[1].outcome != "completed" or window.revert_intended is None:
        return False
    changes = record.of(ev.IndicatorChanged)
    return any(event.state == "bad" and window.intended <= entry.t <= window.revert_intended for entry, event in changes)


def _ended_early(record: Record, window: FaultWindow) -> list[tuple[ev.Entry, ev.EffectObserved]]:
    """Return the observations in which a fault's effect on a member was gone again before the revert."""
    seen = [(entry, event) for entry, event in record.of(ev.EffectObserved) if event.node == window.node]
    bit = {event.member: entry.seq for entry, event in reversed(seen) if event.bit}
    return [(entry, event) for entry, event in seen if not event.bit and entry.seq > bit.get(event.member, entry.seq)]


def _never_injected(record: Record, node: InjectNode, window: FaultWindow | None) -> Finding:
    """Return the finding for a fault that was never injected: invalid if the run completed, else inconclusive."""
    evidence = window.seqs if window else ()
    if not record.crashed and isinstance(record.entries[-1].event, ev.RunFinished):
        finished = record.entries[-1].event
        if finished.outcome == "completed":
            told = f"{node.step.fault} ({node.id}) was planned but never injected, although the run is recorded as completed"
            return assumption(f"fault-bit-{node.id}", "invalid", told, evidence)
    return assumption(
        f"fault-bit-{node.id}",
        "inconclusive",
        f"{node.step.fault} ({node.id}) was not injected, because the run ended first",
        evidence,
    )


def assumption(
    name: str,
    verdict: VerdictName,
    sentence: str,
    evidence: tuple[int, ...] = (),
    *,
    hint: str = "",
    indicator: str = "",
) -> Finding:
    """Build a finding about an assumption."""
    return Finding(
        about="assumption", id=name, verdict=verdict, sentence=sentence, hint=hint, evidence=evidence, indicator=indicator
    )
