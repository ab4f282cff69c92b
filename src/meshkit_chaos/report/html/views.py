"""The view models of the HTML report, with every text and chart prepared so that the template needs no logic."""

from datetime import UTC, datetime
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.report.binaries import summarise_binary
from meshkit_chaos.report.charts.axes import TimeAxis
from meshkit_chaos.report.charts.injection_offsets import plot_injection_offsets
from meshkit_chaos.report.charts.run import RunCharts, build_time_axis, draw_run_charts, find_trigger_times
from meshkit_chaos.report.charts.timeline import draw_interval_bar
from meshkit_chaos.report.data import InvocationReport, RunReport, run_duration_s
from meshkit_chaos.report.events import describe_event, describe_targets, format_offset_fixed
from meshkit_chaos.report.labels import (
    OUTCOME_LABELS,
    URGENCY,
    describe_environment_state,
    explain_run_verdict,
    explain_scenario_verdict,
    format_limit,
    format_measurement,
    format_number,
    format_repro_command,
    format_span,
    format_subject,
)
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.executables import is_simulated
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.journal.tested_build import describe_versions, members_under_test
from meshkit_chaos.verdict.model import Finding, Measurement, Repetition, Verdict, VerdictName

MAX_EVENTS: Final = 2_000
_EXPANDED_RUNS: Final = 3


class ObjectiveRow(Struct, frozen=True, kw_only=True):
    """One objective in the HTML report's scenario table: its verdict, measured time, limit and bar chart."""

    name: str
    verdict: VerdictName
    bar: Markup | None
    took: str
    limit: str


class ScenarioRow(Struct, frozen=True, kw_only=True):
    """One scenario in the HTML report's overview table, with its objectives.

    ``moments`` is its chart of recovery time against injection time, if it has one.
    """

    scenario: str
    title: str
    verdict: VerdictName
    flaky: bool
    sentence: str
    owner: str
    severity: str
    runs: str
    anchor: str
    objectives: tuple[ObjectiveRow, ...]
    moments: Markup | None


class FindingRow(Struct, frozen=True, kw_only=True):
    """One finding of a run in the HTML report. ``evidence`` pairs journal sequence numbers with page anchors."""

    name: str
    about: str
    verdict: VerdictName
    sentence: str
    hint: str
    informational: bool
    facts: tuple[str, ...]
    evidence: tuple[tuple[int, str], ...]


class EventRow(Struct, frozen=True, kw_only=True):
    """One journal event in a run's event list in the HTML report."""

    seq: int
    anchor: str
    at: str
    when: str
    kind: str
    word: str
    text: str
    alarm: bool


class RunView(Struct, frozen=True, kw_only=True):
    """One run as the HTML report shows it, with all texts prepared.

    ``further`` holds the findings that need no attention, and ``course`` holds the run's charts.
    """

    anchor: str
    scenario: str
    title: str
    verdict: VerdictName
    sentence: str
    outcome: str
    environment: str
    dirty: bool
    lasted: str
    repeat: str
    open: bool
    findings: tuple[FindingRow, ...]
    further: tuple[FindingRow, ...]
    course: RunCharts | None
    events: tuple[EventRow, ...]
    events_note: str
    damage: tuple[str, ...]
    facts: tuple[tuple[str, str], ...]
    command: str


def build_scenario_rows(report: InvocationReport) -> tuple[ScenarioRow, ...]:
    """Build the HTML report's table row for every scenario that was scheduled to run, most urgent first."""
    invocation = report.invocation
    ordered = sorted(invocation.scenarios, key=lambda repetition: (URGENCY[repetition.verdict], not repetition.flaky))
    return tuple(
        _build_scenario_row(repetition, tuple(run for run in invocation.runs if run.scenario == repetition.scenario))
        for repetition in ordered
    )


def _build_scenario_row(repetition: Repetition, runs: tuple[Verdict, ...]) -> ScenarioRow:
    missing = len(set(repetition.runs) - {run.run for run in runs})
    run_count = format_count(len(runs), "run") + (f", {missing} without a result" if missing else "")
    return ScenarioRow(
        scenario=one_line(repetition.scenario),
        title=one_line(repetition.title),
        verdict=repetition.verdict,
        flaky=repetition.flaky,
        sentence=one_line(explain_scenario_verdict(repetition, runs)),
        owner=one_line(repetition.owner),
        severity=one_line(repetition.severity),
        runs=run_count,
        anchor=f"run-{runs[0].run}" if runs else "",
        objectives=_build_objective_rows(repetition, runs),
        moments=plot_injection_offsets(repetition.struck) if repetition.struck is not None else None,
    )


def _build_objective_rows(repetition: Repetition, runs: tuple[Verdict, ...]) -> tuple[ObjectiveRow, ...]:
    """Build one table row per objective of a scenario, combining the findings of all runs."""
    found: dict[str, list[Finding]] = {}
    for run in runs:
        for finding in run.findings:
            if finding.about == "objective" and not finding.informational:
                found.setdefault(finding.id, []).append(finding)
    return tuple(_build_objective_row(name, repetition=repetition, findings=findings) for name, findings in found.items())


def _build_objective_row(name: str, *, repetition: Repetition, findings: list[Finding]) -> ObjectiveRow:
    """Build an objective's table row from its findings in all runs. It has a bar only if a time was measured."""
    worst = min(findings, key=lambda finding: URGENCY[finding.verdict])
    verdict = repetition.objectives.get(name, worst.verdict)
    measured = [(finding.measured, finding.verdict) for finding in findings if finding.measured is not None]
    shown = next((f.measured for f in findings if f.measured and f.verdict == verdict), measured[0][0] if measured else None)
    return ObjectiveRow(
        name=one_line(name),
        verdict=verdict,
        bar=draw_interval_bar(measured) if measured else None,
        took=format_measurement(shown) if shown else _summarise_untimed_finding(worst),
        limit=format_limit(shown) if shown else "",
    )


def _summarise_untimed_finding(finding: Finding) -> str:
    """Return the table cell of a finding without a recovery time: its requests, anomalies, tolerated outage or bad share."""
    history, share = finding.history, finding.share
    if isinstance(finding.growth, float):
        return f"{finding.growth:,.2f} times the baseline"
    if requests := finding.requests:
        latency = "" if requests.latency is None else f"{format_span(requests.latency)}; "
        return f"{latency}{requests.failed:,} of {requests.sent:,} failed"
    if history and history.anomalies:
        return ", ".join(f"{kind.replace('-', ' ')}: {count:,}" for kind, count in history.anomalies.items())
    if history and finding.verdict == "pass":
        return f"no anomaly in {history.operations:,} operations"
    if share and share.longest and not share.bad and finding.verdict == "pass":
        return f"bad for {format_span(share.longest)}, tolerated"
    return _format_bad_share(finding)


def _format_bad_share(finding: Finding) -> str:
    """Format the share of the observed time in which a finding's indicator was bad, or return "not measured"."""
    share = finding.share
    if share is None or not share.observed:
        return "not measured"
    return f"{format_number(100 * share.bad / share.observed, 1)}% bad of {format_span(share.observed)}"


def build_run_views(report: InvocationReport) -> tuple[RunView, ...]:
    """Build the HTML view of every run that has a verdict, most urgent first. A run without a record has no charts."""
    records = {run.verdict.run: run for run in report.runs}
    run_counts = {run.scenario: 0 for run in report.invocation.runs}
    for run in report.invocation.runs:
        run_counts[run.scenario] += 1
    ordered = sorted(report.invocation.runs, key=lambda run: URGENCY[run.verdict])
    return tuple(
        _build_run_view(
            records.get(run.run) or RunReport(verdict=run, record=Record(entries=())),
            command=format_repro_command(report.file, run, report.target_options),
            repeated=run_counts[run.scenario] > 1,
            expanded=run.verdict != "pass" or index < _EXPANDED_RUNS,
        )
        for index, run in enumerate(ordered)
    )


def _build_run_view(run: RunReport, *, command: str, repeated: bool, expanded: bool) -> RunView:
    """Build one run's section of the HTML report. ``repeated``: its scenario has several runs."""
    verdict, record = run.verdict, run.record
    axis = build_time_axis(record)
    events, note = _build_event_rows(run, axis=axis)
    anchors = {row.seq: row.anchor for row in events}
    findings = [_build_finding_row(finding, record=record, anchors=anchors) for finding in _sort_findings(verdict)]
    return RunView(
        anchor=f"run-{verdict.run}",
        scenario=one_line(verdict.scenario),
        title=one_line(verdict.title),
        verdict=verdict.verdict,
        sentence=one_line(explain_run_verdict(verdict)),
        outcome=OUTCOME_LABELS[verdict.outcome],
        environment=describe_environment_state(verdict.environment, (verdict,)),
        dirty=verdict.environment == "dirty",
        lasted=format_span(round(run_duration_s(record) * 1e9)) if record.entries else "",
        repeat=f"repeat {verdict.repeat}" if repeated else "",
        open=expanded,
        findings=tuple(row for row in findings if not _is_routine(row)),
        further=tuple(row for row in findings if _is_routine(row)),
        course=draw_run_charts(run, axis=axis) if record.entries else None,
        events=events,
        events_note=note,
        damage=tuple(one_line(text) for text in record.damage),
        facts=_build_run_facts(run),
        command=command,
    )


def _is_routine(row: FindingRow) -> bool:
    """Return whether a finding passed and is not about an objective, so the report need not show it prominently."""
    return row.verdict == "pass" and row.about != "objective"


def _sort_findings(verdict: Verdict) -> list[Finding]:
    """Return a run's findings, most urgent first, with objectives first among equals and informational ones last."""
    return sorted(verdict.findings, key=lambda f: (f.informational, URGENCY[f.verdict], f.about != "objective"))


def _build_finding_row(finding: Finding, *, record: Record, anchors: dict[int, str]) -> FindingRow:
    """Build a finding's row for the HTML report. ``anchors`` maps journal sequence numbers to page anchors."""
    return FindingRow(
        name=one_line(finding.id),
        about=finding.about,
        verdict=finding.verdict,
        sentence=one_line(finding.sentence),
        hint=one_line(finding.hint),
        informational=finding.informational,
        facts=_describe_measurement(finding.measured, started_at=find_trigger_times(record, finding)[0])
        if finding.measured
        else _describe_share(finding),
        evidence=tuple((seq, anchors.get(seq, "")) for seq in finding.evidence),
    )


def _describe_measurement(measured: Measurement, *, started_at: int) -> tuple[str, ...]:
    """Return phrases that describe a measured recovery time in the HTML report.

    They give its interval and resolution, the first bad sample, how often the indicator turned bad again, its overshoot, and
    the total bad time.
    """
    facts = [
        f"{format_measurement(measured)} (limit {format_limit(measured)})",
        f"resolution {format_span(measured.resolution)}",
    ]
    if measured.onset is not None:
        after = measured.onset - started_at
        facts.append(
            f"first bad sample {format_span(abs(after))} {'after' if after >= 0 else 'before'} the start of the measurement"
        )
    if measured.flaps:
        facts.append(format_count(measured.flaps, "flap"))
    if measured.overshoot is not None:
        facts.append(f"overshoot {format_number(measured.overshoot, 3)}")
    if measured.lost:
        facts.append(f"bad for {format_span(measured.lost)} in total")
    return tuple(facts)


def _describe_share(finding: Finding) -> tuple[str, ...]:
    """Return phrases for the result of an objective that limits the share of time in which an indicator may be bad.

    They give the actual and the allowed share, the longest outage, and the time without data.
    """
    share = finding.share
    if share is None:
        return ()
    facts = [_format_bad_share(finding), f"allowed {format_number(100 * share.allowed, 2)}%"]
    if share.longest:
        facts.append(f"longest outage {format_span(share.longest)}")
    if share.unknown:
        facts.append(f"unknown for {format_span(share.unknown)}")
    return tuple(facts)


def _build_event_rows(run: RunReport, *, axis: TimeAxis) -> tuple[tuple[EventRow, ...], str]:
    """Return the rows of a run's event list in the HTML report, and a sentence that counts the omitted events.

    Routine events that record the writing of samples, and events beyond ``MAX_EVENTS``, are omitted unless a finding cites
    them.
    """
    evidence = {seq for finding in run.verdict.findings for seq in finding.evidence}
    by_node = describe_targets(run.record.started.plan) if run.record.started else {}
    fault_free = run.record.started is not None and run.record.started.plan.quiet
    described = [(entry, describe_event(entry.event, roles_by_node=by_node, quiet=fault_free)) for entry in run.record.entries]
    kept = [(entry, line) for entry, line in described if line.weight != "noise" or entry.seq in evidence]
    shown = [pair for index, pair in enumerate(kept) if index < MAX_EVENTS or pair[0].seq in evidence]
    rows = tuple(
        EventRow(
            seq=entry.seq,
            anchor=f"event-{run.verdict.run}-{entry.seq}",
            at=f"{(entry.t - axis.zero) / 1e9:.3f}",
            when=format_offset_fixed(entry.t, axis.zero),
            kind=_event_kind(entry.event),
            word=line.word,
            text=line.text,
            alarm=line.weight == "alarm",
        )
        for entry, line in shown
    )
    hidden = len(described) - len(kept)
    notes = [f"{format_count(hidden, 'flushed sample block')} not listed"] if hidden else []
    notes += [f"{len(kept) - len(shown)} later events not listed"] if len(shown) < len(kept) else []
    return rows, "; ".join(notes)


def _event_kind(event: ev.AnyEvent | ev.Unknown) -> str:
    """Return the name of an event's type, as the journal records it."""
    return event.kind if isinstance(event, ev.Unknown) else str(event.__struct_config__.tag)


def _format_start_time(started: ev.RunStarted) -> str:
    return datetime.fromtimestamp(started.wall_ns // 10**9, tz=UTC).strftime("%Y-%m-%d %H:%M:%S UTC") + (
        " in virtual time" if is_virtual(started.plan.environment) else ""
    )


def _build_run_facts(run: RunReport) -> tuple[tuple[str, str], ...]:
    """Return a run's metadata as label and value pairs, such as its seed, build, environment and binaries."""
    verdict, started = run.verdict, run.record.started
    facts = [
        ("run", verdict.run),
        ("started", _format_start_time(started) if started else "not recorded"),
        ("seed", str(verdict.seed)),
        ("build", format_subject(verdict.subject)),
        (
            "environment class",
            (verdict.environment_class or "not recorded") + (", simulated" if is_simulated(verdict.binaries) else ""),
        ),
        ("tool", f"meshkit-chaos {verdict.tool}" if verdict.tool else "not recorded"),
    ]
    if started:
        environment = started.plan.environment
        facts += [
            ("environment", f"{environment.name} ({environment.kind}), {environment.path}, {environment.digest}"),
            ("platform", f"Python {started.python}, {started.platform}"),
            ("sampled every", str(started.plan.round_every)),
        ]
    facts += [("owner", verdict.owner), ("severity", verdict.severity), ("modules", ", ".join(verdict.modules))]
    binaries = _describe_executables(run)
    facts += [
        (f"binary of {members}", binaries.get(digest, digest)) for digest, members in _group_members_by_digest(verdict.binaries)
    ]
    if versions := run.record.last(ev.VersionsIdentified):
        facts.append(("upgrade", describe_versions(versions[1])))
    facts += [("journal digest", verdict.journal_digest or run.record.digest or "not recorded")]
    return tuple((key, one_line(value)) for key, value in facts if value)


def _describe_executables(run: RunReport) -> dict[str, str]:
    """Return a description of each verified binary that a run deployed, by digest."""
    members = members_under_test(run.record) or ()
    return {
        member.binary_digest: f"{member.binary_digest}, {'; '.join(map(summarise_binary, member.executables))}"
        for member in members
        if member.executables and member.binary_digest
    }


def _group_members_by_digest(binaries: dict[str, str]) -> list[tuple[str, str]]:
    """Return each binary's digest with the comma-separated names of the members that run it."""
    members: dict[str, list[str]] = {}
    for member, digest in binaries.items():
        members.setdefault(digest, []).append(member)
    return [(digest, ", ".join(names)) for digest, names in members.items()]
