"""Detection of results that were damaged on their way to the history, as by an interrupted download.

Such a run evaluates as invalid or as crashed, and a retry would replace it. So the ``verdict.json`` that the runner wrote is
kept as the witness of its failures.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import msgspec

from meshkit_chaos.campaign.result_loader import Results
from meshkit_chaos.json_codec import decode
from meshkit_chaos.judge.invocation_verdict import build_invocation_verdict
from meshkit_chaos.judge.verdict_and_finding_types import InvocationVerdict, Verdict
from meshkit_chaos.run_journal.completed_run_data import Record


def restore_failures(results: Results, out: Path | None) -> tuple[Results, str]:
    """Return the results with the failures that damage hides, and a description of the damage, or "" if there is none.

    ``out`` is the directory from which the results came.
    """
    verdict, started = results.verdict, results.started
    runs, reported = {run.run: run for run in verdict.runs}, _read_reported_runs(out, started.invocation)
    damage = dict(_find_unreadable_runs(verdict))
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


def _read_reported_runs(out: Path | None, invocation: str) -> tuple[Verdict, ...]:
    try:
        reported = out and decode((out / "verdict.json").read_bytes(), InvocationVerdict)
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError):
        return ()
    return reported.runs if reported and reported.invocation == invocation and not reported.what_if else ()
