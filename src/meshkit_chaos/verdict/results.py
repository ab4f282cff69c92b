"""Load the results of an invocation from its directory, by evaluating only its log and its run records."""

import contextlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.errors import JournalDamaged, PluginError, UsageError
from meshkit_chaos.base.files import write_derived
from meshkit_chaos.faults.catalogue import CATALOGUE, plugin_error
from meshkit_chaos.scenario.model import Scenario, ScenarioFile
from meshkit_chaos.slo.json_codec import encode_pretty
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.invocation_log import (
    RUNS,
    VERDICT,
    InvocationStarted,
    RunAnnounced,
    RunEnded,
    ScenarioRefused,
    control_folder,
    read_invocation_log,
)
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL, read_journal
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import Finding, InvocationVerdict, Verdict
from meshkit_chaos.verdict.repeats.invocation import build_invocation_verdict
from meshkit_chaos.verdict.validity.environment import complete_teardown_evidence, determine_environment_state


@dataclass(frozen=True, slots=True, kw_only=True)
class Results:
    """The results of one invocation: its first log line, its verdict, and the records of its runs.

    ``records`` and ``folders`` are in the order of the verdict's runs. A record is None if it is missing or unreadable.
    ``edited`` has, by scenario, the source files that changed during its runs.
    """

    started: InvocationStarted
    verdict: InvocationVerdict
    records: tuple[Record | None, ...]
    folders: tuple[Path, ...]
    edited: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


def read_results(out: Path, *, what_if: ScenarioFile | None = None) -> Results:
    """Evaluate every run that the invocation log in the directory ``out`` lists, and return the results.

    ``what_if`` supplies other scenario definitions, for example with other limits, to evaluate the recorded runs with. Raises
    JournalDamaged if the directory contains no invocation, and UsageError if ``what_if`` has none of its scenarios.
    """
    lines = read_invocation_log(out)
    started = lines[0]
    assert isinstance(started, InvocationStarted)
    refusals = {line.scenario: line.reason for line in lines if isinstance(line, ScenarioRefused)}
    scenarios = {scenario.id: scenario for scenario in what_if.scenarios} if what_if else {}
    if what_if is not None and scenarios.keys().isdisjoint(line.scenario for line in lines if isinstance(line, RunAnnounced)):
        raise UsageError(
            f"{what_if.path} has none of the scenarios that were run in {out}", hint="use a file with the same scenario ids"
        )
    # Runs that were side by side are listed in the order of the file, not in the one in which they started.
    order = {scenario.id: position for position, scenario in enumerate(started.scenarios)}
    announced = sorted(
        (line for line in lines if isinstance(line, RunAnnounced)), key=lambda line: order.get(line.scenario, len(order))
    )
    folders = tuple(out / line.folder for line in announced)
    records = tuple(_try_read_record(folder, out) for folder in folders)
    verdicts = [
        _evaluate_run(line, record, started, scenarios.get(line.scenario))
        if record is not None
        else _verdict_without_record(line, started, refusals.get(line.scenario))
        for line, record in zip(announced, records, strict=True)
    ]
    controls = tuple(_evaluate_control_runs(announced, folders, out, scenarios))
    joined = build_invocation_verdict(
        started.invocation, started.scenarios, verdicts, subject=started.subject, controls=controls
    )
    edited = {line.scenario: line.edited for line in lines if isinstance(line, RunEnded) and line.edited}
    return Results(started=started, verdict=joined, records=records, folders=folders, edited=edited)


def require_fault_plugins(records: Iterable[Record | None]) -> None:
    """Raise PluginError if a run used a fault that is missing or broken here. Call this before storing a verdict.

    Such a run evaluates as inconclusive, which must not replace its real verdict.
    """
    for kind in (event.fault for record in records if record is not None for _, event in record.of(ev.FaultIntended)):
        if kind not in CATALOGUE:
            raise plugin_error(kind) or PluginError(
                f"the run used the fault {kind!r}, which is not installed here",
                hint="install its plug-in, or the version of meshkit-chaos that recorded the run",
            )


def find_dirty_runs(out: Path) -> tuple[Path, ...]:
    """Return the directories of the runs whose journals show that they left their environment dirty.

    ``out`` is the directory of an invocation or of a single run.
    """
    journals = (out / JOURNAL, *sorted((out / RUNS).glob(f"*/*/{JOURNAL}")))
    return tuple(journal.parent for journal in journals if journal.is_file() and _is_dirty(journal.parent))


def is_torn_down(folder: Path) -> bool:
    """Return whether everything that the run in ``folder`` deployed is gone, so that nothing needs recovery.

    The run's journal must be readable.
    """
    entries, _, _ = read_journal(folder)
    return bool(complete_teardown_evidence(Record(entries=tuple(entries))))


def _is_dirty(folder: Path) -> bool:
    """Return whether the journal in a run's directory shows a dirty environment. An unreadable journal does not."""
    try:
        entries, _, _ = read_journal(folder)
    except JournalDamaged:
        return False
    return determine_environment_state(Record(entries=tuple(entries)))[0] == "dirty"


def _try_read_record(folder: Path, out: Path) -> Record | None:
    """Return the record of the run in ``folder``, or None if it is unreadable.

    Raises JournalDamaged if ``folder`` is outside the invocation's directory ``out``.
    """
    if not folder.resolve().is_relative_to(out.resolve()):
        raise JournalDamaged(f"the invocation log refers to a run outside its own directory: {folder}")
    try:
        return read_record(folder)
    except JournalDamaged:
        return None


def _evaluate_run(line: RunAnnounced, record: Record, invocation: InvocationStarted, scenario: Scenario | None) -> Verdict:
    """Evaluate the record of a run that the invocation log lists, and return its verdict.

    A record that belongs to another run is treated as damaged. ``scenario``, if given, replaces the recorded definition.
    """
    started = record.started
    if started is not None and (started.run, started.plan.scenario.id) == (line.run, line.scenario):
        return judge(record, scenario=scenario)
    if started is not None:
        record = replace(
            record, damage=(*record.damage, "the journal belongs to a different run than the one in the invocation log")
        )
    title = _scenario_title(line, invocation)
    return structs.replace(judge(record), run=line.run, scenario=line.scenario, title=title, repeat=line.number)


def _evaluate_control_runs(
    announced: Sequence[RunAnnounced], folders: Sequence[Path], out: Path, scenarios: Mapping[str, Scenario]
) -> Iterator[Verdict]:
    """Yield the verdicts of an invocation's control runs, which repeat a run without its faults.

    A record counts only if its own journal marks it as a control run.
    """
    for line, folder in zip(announced, folders, strict=True):
        control_dir = control_folder(folder) if folder.name.isdecimal() else None
        record = _try_read_record(control_dir, out) if control_dir is not None and (control_dir / JOURNAL).is_file() else None
        started = record.started if record is not None else None
        if record is not None and started is not None and started.control and started.plan.scenario.id == line.scenario:
            yield judge(record, scenario=scenarios.get(line.scenario))


def _scenario_title(line: RunAnnounced, invocation: InvocationStarted) -> str:
    return next((scenario.title for scenario in invocation.scenarios if scenario.id == line.scenario), "")


def _verdict_without_record(line: RunAnnounced, started: InvocationStarted, rejection: str | None) -> Verdict:
    """Return the verdict of an announced run that left no record: not-run if rejected, otherwise inconclusive."""
    name, sentence = (
        ("can-run", f"{line.scenario} was not run: {rejection}") if rejection else ("has-record", "the run left no journal")
    )
    finding = Finding(about="assumption", id=name, verdict="not-run" if rejection else "inconclusive", sentence=sentence)
    return Verdict(
        run=line.run,
        scenario=line.scenario,
        title=_scenario_title(line, started),
        verdict=finding.verdict,
        outcome="not-run" if rejection else "crashed",
        environment="untouched" if rejection else "unknown",
        findings=(finding,),
        repeat=line.number,
        subject=started.subject,
    )


def write_verdict(folder: Path, verdict: Verdict) -> None:
    """Write a run's ``verdict.json``.

    Write errors such as a full disk are ignored, because the verdict can always be derived again.
    """
    with contextlib.suppress(OSError):
        write_derived(folder / VERDICT, encode_pretty(verdict))
