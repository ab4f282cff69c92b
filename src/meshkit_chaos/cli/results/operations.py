"""The ``check-history`` and ``export-history`` commands, for the operations that a workload's clients recorded."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import click

from meshkit_chaos.base.encodings import plain_utf8
from meshkit_chaos.base.errors import JournalDamaged, UsageError
from meshkit_chaos.base.escaping import escape_unprintable
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.slo.consistency.jepsen_format import read_history, shift_times
from meshkit_chaos.slo.consistency.linearizability import DEFAULT_BUDGET
from meshkit_chaos.slo.consistency.operations import NEVER, Operation, format_value
from meshkit_chaos.slo.consistency.registry import MODELS, HistoryResult, check_history
from meshkit_chaos.slo.workload import ModelName
from meshkit_chaos.verdict.invocation_log import RUNS
from meshkit_chaos.verdict.journal.files import JOURNAL
from meshkit_chaos.verdict.journal.reader import read_record

_SYMBOLS: Final = {"pass": "✓", "fail": "✗", "inconclusive": "?"}
_PROGRESS_FROM_BYTES: Final = 1_000_000


@click.command("check-history", epilog="Example: meshkit-chaos check-history history.jsonl --model register")
@click.argument("files", metavar="FILE...", nargs=-1, required=True, type=click.Path(path_type=Path))
@click.option("--model", required=True, type=click.Choice(list(MODELS)), help="The consistency model to check against.")
@click.option(
    "--budget",
    type=click.IntRange(min=1),
    default=DEFAULT_BUDGET,
    show_default=True,
    metavar="STATES",
    help="The largest number of states to search for each register. If that is not enough, the result is inconclusive.",
)
@FORMAT
def check_history_command(files: tuple[Path, ...], model: ModelName, budget: int, form: str) -> int:
    """Check histories of client operations for lost writes, stale reads, duplicates and two lock holders.

    Each FILE has one JSON event on each line, in Jepsen's shape: `process`, `type`, `f` and `value`.

    Exits with code 0 if every history passes, 1 if one has an anomaly, and 2 if one is inconclusive. If a file is malformed,
    the other files are still checked, and the exit code is 4.
    """
    reports: list[dict[str, Any]] = []
    for file in files:
        try:
            result = check_history(read_history(_read_lines(file), model, name=str(file)), model, budget=budget)
        except UsageError as error:
            logger.error(escape_unprintable(f"error: {error.message}" + (f"\nhint: {error.hint}" if error.hint else "")))
            reports.append({"file": str(file), "verdict": "invalid", "sentence": error.message})
            continue
        reports.append(_serialize_result(file, result))
        if form != "json":
            click.echo(escape_unprintable("\n".join(_format_result(file, result))))
    if form == "json":
        click.echo(format_json({"model": model, "histories": reports}))
    verdicts = {report["verdict"] for report in reports}
    return next((code for name, code in (("invalid", 4), ("fail", 1), ("inconclusive", 2)) if name in verdicts), 0)


def _read_lines(file: Path) -> Iterator[bytes]:
    """Yield the lines of a file as UTF-8. A UTF-8 file is not held in memory. Raises UsageError."""
    try:
        with file.open("rb") as stream:
            if file.stat().st_size >= _PROGRESS_FROM_BYTES:
                logger.info(f"checking {file} …")
            first = stream.readline()
            if b"\0" in first or b"\r" in first.rstrip():  # UTF-16, or lines that end with a carriage return
                yield from plain_utf8(first + stream.read()).splitlines()
            else:
                yield plain_utf8(first)
                yield from stream
    except OSError as error:
        raise UsageError(f"{file} cannot be read: {error.strerror}", hint="pass a file with one event on each line") from error


def _format_result(file: Path, result: HistoryResult) -> Iterator[str]:
    """Yield a history's verdict, and the operations that prove each anomaly."""
    yield f"{_SYMBOLS[result.verdict]} {file}: {result.verdict}: {result.describe()}"
    for anomaly in result.anomalies:
        yield f"  {anomaly.kind}:"
        for operation in anomaly.witness:
            lines = f"line {operation.start}" if operation.end == NEVER else f"lines {operation.start}-{operation.end}"
            key = "" if operation.key is None else f"  key {format_value(operation.key)}"
            call = f"{operation.f} {format_value(operation.value)}"
            yield f"    {lines:<18} process {operation.process}{key}  {call}  {operation.outcome}"


def _serialize_result(file: Path, result: HistoryResult) -> dict[str, Any]:
    return {
        "file": str(file),
        "verdict": result.verdict,
        "sentence": result.describe(),
        "operations": result.operations,
        "acknowledged": result.acknowledged,
        "anomalies": [
            {"kind": anomaly.kind, "count": len(anomaly.affected), "witness": list(map(_serialize_operation, anomaly.witness))}
            for anomaly in result.anomalies
        ],
    }


def _serialize_operation(operation: Operation) -> dict[str, Any]:
    return {
        "process": operation.process,
        "f": operation.f,
        "key": None if operation.key is None else format_value(operation.key),
        "value": format_value(operation.value),
        "outcome": operation.outcome,
        "start_line": operation.start,
        "end_line": None if operation.end == NEVER else operation.end,
    }


@click.command("export-history", epilog="Example: meshkit-chaos export-history results/runs/primary-killed/001 > history.jsonl")
@click.argument("place", metavar="RUN", type=click.Path(path_type=Path))
@click.option("--workload", metavar="NAME", help="The workload to export, if the run has several.")
@click.option(
    "--format", "form", type=click.Choice(["json"]), default="json", help="The output format: one JSON event per line."
)
def export_history_command(place: Path, workload: str | None, form: str) -> int:
    """Print the operations of a workload in Jepsen's JSON shape, for `check-history` or another checker.

    RUN is the directory of one run, or a results directory with only one. `time` is in nanoseconds since the run began.
    """
    del form
    folders = [place] if (place / JOURNAL).is_file() else sorted(path.parent for path in place.glob(f"{RUNS}/*/*/{JOURNAL}"))
    if len(folders) != 1:
        hint = f"pass one of them, such as {folders[0]}" if folders else "pass a directory that `meshkit-chaos run` wrote"
        raise UsageError(f"{place} contains {len(folders)} runs; expected one", hint=hint)
    record = read_record(folders[0])
    if record.damage:
        raise JournalDamaged(f"the record in {folders[0]} is damaged: {record.damage[0]}")
    if not record.histories:
        raise UsageError(f"the run in {folders[0]} has no workload", hint="add an objective such as {consistent: NAME}")
    name = workload or format_list(record.histories)
    if name not in record.histories:
        hint = f"pass --workload {next(iter(record.histories))}"
        raise UsageError(f"the run has the workloads {format_list(record.histories)}; expected one of them", hint=hint)
    for line in shift_times(record.histories[name].splitlines(), by=-record.entries[0].t):
        click.echo(line)
    return 0
