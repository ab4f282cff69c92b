"""Detection of results that were damaged on their way to the history, as by an interrupted download.

Such a run evaluates as invalid or as crashed, and a retry would replace it. So the ``verdict.json`` files that the runner
wrote serve as witnesses of its failures.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.base.clock import ulid_time
from meshkit_chaos.base.errors import JournalDamaged
from meshkit_chaos.history.files.bundles import collect_evidence, is_ulid
from meshkit_chaos.history.model import DEFAULT_FILE
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.slo.json_codec import decode, encode
from meshkit_chaos.verdict.invocation_log import (
    LOG,
    RUNS,
    VERDICT,
    AnnouncedScenario,
    InvocationStarted,
    Line,
    RunAnnounced,
    RunEnded,
)
from meshkit_chaos.verdict.journal.files import JOURNAL
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import InvocationVerdict, Verdict
from meshkit_chaos.verdict.repeats.invocation import build_invocation_verdict
from meshkit_chaos.verdict.results import Results

_REBUILT: Final = "rebuilt from verdict.json"
"""Stands for the tool's version in a log that replaces a lost one."""


def collect_results(out: Path) -> dict[str, bytes]:
    """Read the evidence in a results directory. A log that is lost, or is not that of its runs, is rebuilt if possible.

    Raises JournalDamaged or HistoryProblem.
    """
    evidence, reported = collect_evidence(out), _read_file(out / VERDICT, InvocationVerdict)
    try:
        started = decode(evidence[LOG].partition(b"\n")[0], InvocationStarted)
    except (KeyError, msgspec.MsgspecError, ValueError, RecursionError) as error:
        if reported is None:
            problem = f"{out / LOG} does not begin with invocation.started" if LOG in evidence else f"{out} contains no {LOG}"
            raise JournalDamaged(problem, hint="pass the whole directory that you used as --out") from error
        return evidence | {LOG: _rebuild_log(reported)}
    if reported is None or started.invocation == reported.invocation:
        return evidence
    journals = b"".join(data for name, data in evidence.items() if name.endswith(JOURNAL))
    is_foreign = any(run.run.encode() in journals for run in reported.runs)  # otherwise verdict.json is the misplaced file
    return evidence | {LOG: _rebuild_log(reported)} if is_foreign else evidence


def _rebuild_log(reported: InvocationVerdict) -> bytes:
    scenarios = (
        AnnouncedScenario(
            id=one.scenario, title=one.title, repeats=Repeats(up_to=len(one.runs) or 1), severity=one.severity, owner=one.owner
        )
        for one in reported.scenarios
    )
    started = InvocationStarted(
        invocation=reported.invocation,
        tool=_REBUILT,
        file=DEFAULT_FILE,
        file_digest="",
        environment="",
        seed=0,
        subject=reported.subject,
        selection=(_REBUILT,),
        scenarios=tuple(scenarios),
        wall_ns=ulid_time(reported.invocation),
    )
    runs = (
        RunAnnounced(scenario=one.scenario, number=one.repeat, run=one.run, folder=f"{RUNS}/{one.scenario}/{one.repeat:03d}")
        for one in reported.runs
    )
    return b"".join(encode(line) + b"\n" for line in (started, *runs))


def restore_failures(results: Results, lines: Sequence[Line], out: Path | None) -> tuple[Results, str]:
    """Return the results with the failures that damage hides, and a description of the damage, or "" if there is none.

    ``lines`` are those of the invocation's log, and ``out`` is the directory from which the results came.
    """
    verdict, started = results.verdict, results.started
    runs, reported = {run.run: run for run in verdict.runs}, _read_reported_runs(out, results)
    damage = {"": f"its {LOG} was lost"} if started.tool == _REBUILT else {}
    damage.update(_find_unreadable_runs(verdict))
    completed = {(one.scenario, one.number) for one in lines if isinstance(one, RunEnded) and one.outcome == "completed"}
    cut = (run for run in verdict.runs if run.outcome == "crashed" and (run.scenario, run.repeat) in completed)
    damage.update((run.run, f"a run of {run.scenario} was completed, but its journal is cut short or missing") for run in cut)
    for run in reported:
        if run.run not in damage and _is_cut_short(runs.get(run.run), run):
            damage[run.run] = f"a run of {run.scenario} has lost a part of its journal or of the invocation's log"
    restored = {run.run: run for run in reported if run.run in damage and run.verdict == "fail"}
    if restored:
        records = dict(zip(runs, results.records, strict=True))
        runs |= restored
        joined = build_invocation_verdict(
            started.invocation, started.scenarios, list(runs.values()), subject=started.subject, controls=verdict.controls
        )
        kept = (records.get(name) or (Record(entries=()) if name in restored else None) for name in runs)
        results = replace(results, verdict=joined, records=tuple(kept))
    return results, next(iter(damage.values()), "")


def _find_unreadable_runs(verdict: InvocationVerdict) -> Iterator[tuple[str, str]]:
    for run in (*verdict.runs, *verdict.controls):
        for finding in run.findings:
            # A runner that was killed before its first line leaves an empty journal.
            if finding.id == "record-whole" and finding.verdict == "invalid" and run.tool:
                yield run.run, f"in a run of {run.scenario}, {finding.sentence}"


def _is_cut_short(found: Verdict | None, reported: Verdict) -> bool:
    """A journal may have grown since the report, through ``recover``. That removes neither its end nor a failure."""
    if found is None:
        return True
    has_lost_end = found.outcome == "crashed" != reported.outcome
    has_lost_failure = reported.verdict == "fail" != found.verdict
    return found.journal_digest != reported.journal_digest and (has_lost_end or has_lost_failure)


def _read_reported_runs(out: Path | None, results: Results) -> Collection[Verdict]:
    """Return the runs' verdicts from the invocation's file, or else from each run's own."""
    if out is None:
        return ()
    reported = _read_file(out / VERDICT, InvocationVerdict)
    if reported and reported.invocation == results.started.invocation:
        return reported.runs
    own = filter(None, (_read_file(path, Verdict) for path in sorted(out.glob(f"{RUNS}/*/*/{VERDICT}"))))
    announced = {run.run for run in results.verdict.runs}
    return [run for run in own if run.run in announced]


def _read_file[Reported: (InvocationVerdict, Verdict)](path: Path, kind: type[Reported]) -> Reported | None:
    try:
        found = decode(path.read_bytes(), kind)
    except OSError, msgspec.MsgspecError, UnicodeDecodeError:
        return None
    return None if found.what_if or (isinstance(found, InvocationVerdict) and not is_ulid(found.invocation)) else found
