"""The ``check-history`` and ``export-history`` commands, for the operations that a workload's clients recorded."""

import heapq
import io
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from meshkit_chaos.base.errors import JournalDamaged, UsageError
from meshkit_chaos.base.escaping import escape_unprintable
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.slo.consistency.edn import Keyword
from meshkit_chaos.slo.consistency.history_files import MAX_DEPTH, SPLIT_HINT, HistoryFile, check_length
from meshkit_chaos.slo.consistency.jepsen_format import NEMESIS, Event, Places, format_for_jepsen, pair_events, shift_times
from meshkit_chaos.slo.consistency.linearizability import DEFAULT_BUDGET
from meshkit_chaos.slo.consistency.operations import NEVER, Anomaly, Operation, format_value
from meshkit_chaos.slo.consistency.registry import MODELS, HistoryResult, check_history
from meshkit_chaos.slo.workload import ModelName
from meshkit_chaos.verdict.invocation_log import RUNS
from meshkit_chaos.verdict.journal.files import JOURNAL
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record, fault_windows

_SYMBOLS: Final = {"pass": "✓", "fail": "✗", "inconclusive": "?"}
_PROGRESS_FROM_BYTES: Final = 1_000_000


@click.command("check-history", epilog="Example: meshkit-chaos check-history history.edn --model register")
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
@click.option("--initial", metavar="JSON", help="The value with which each register starts, instead of null.")
@FORMAT
def check_history_command(files: tuple[Path, ...], model: ModelName, budget: int, initial: str | None, form: str) -> int:
    """Check histories of client operations for lost writes, stale reads, duplicates and two lock holders.

    Each FILE is a Jepsen history in EDN or JSON: a series or a list of events with `process`, `type`, `f` and `value`.

    Exits with code 0 if every history passes, 1 if one has an anomaly, and 2 if one is inconclusive. If a file is malformed,
    the other files are still checked, and the exit code is 4.
    """
    first_value = _parse_initial(initial, model)
    reports: list[dict[str, Any]] = []
    for file in files:
        try:
            result, places = _check_file(file, model, budget=budget, initial=first_value)
        except UsageError as error:
            logger.error(escape_unprintable(f"error: {error.message}" + (f"\nhint: {error.hint}" if error.hint else "")))
            reports.append({"file": str(file), "verdict": "invalid", "sentence": error.message})
            continue
        reports.append(_serialize_result(places, result))
        if form != "json":
            click.echo(escape_unprintable("\n".join(_format_result(places, result))))
    if form == "json":
        click.echo(format_json({"model": model, "histories": reports}))
    verdicts = {report["verdict"] for report in reports}
    return next((code for name, code in (("invalid", 4), ("fail", 1), ("inconclusive", 2)) if name in verdicts), 0)


def _parse_initial(text: str | None, model: ModelName) -> Any:
    """Return the value of ``--initial``. Raises UsageError."""
    if text is None:
        return None
    if model != "register":
        raise UsageError(f"--initial does not apply to the {model} model", hint="remove it, or pass --model register")
    if text.count("[") + text.count("{") > MAX_DEPTH:
        raise UsageError(
            f"--initial has more than {MAX_DEPTH} lists and objects", hint="begin the history with a write instead"
        )
    try:
        return msgspec.json.decode(text)
    except (msgspec.MsgspecError, UnicodeError) as error:
        hint = """write a number as --initial 0, and a string or a keyword as --initial '"empty"'"""
        raise UsageError(f"--initial is {format_value(text)}; expected a JSON value", hint=hint) from error


def _check_file(file: Path, model: ModelName, *, budget: int, initial: Any) -> tuple[HistoryResult, Places]:
    """Read and check one history. Raises UsageError."""
    try:
        with file.open("rb") as stream:
            check_length(str(file), size := file.stat().st_size)
            if size >= _PROGRESS_FROM_BYTES:
                logger.info(f"checking {file} …")
            encoding = json.detect_encoding(stream.peek(4))
            with io.TextIOWrapper(stream, encoding, errors="surrogateescape") as text:  # the parser names the line of bad UTF-8
                history = HistoryFile(str(file), text.read)
                return check_history(
                    pair_events(history.events(), model, history), model, budget=budget, initial=initial
                ), history
    except OSError as error:
        raise UsageError(f"{file} cannot be read: {error.strerror}", hint="pass a history in EDN or JSON") from error
    except UnicodeError as error:
        raise UsageError(f"{file} is not valid {encoding.upper()}", hint="save the history as UTF-8") from error
    except MemoryError:
        pass  # leaving the handler frees the operations, so that there is room for the error
    raise UsageError(f"{file} is too large for the available memory", hint=SPLIT_HINT)


def _format_result(places: Places, result: HistoryResult) -> Iterator[str]:
    """Yield a history's verdict, and the operations that prove each anomaly."""
    yield f"{_SYMBOLS[result.verdict]} {places.name}: {result.verdict}: {result.describe()}"
    for anomaly in result.anomalies:
        yield f"  {anomaly.kind}:"
        for operation in anomaly.witness:
            key = "" if operation.key is None else f"  key {format_value(operation.key)}"
            call = f"{operation.f} {format_value(operation.value)}"
            blame = anomaly.blame(operation)
            outcome = operation.outcome + (blame and f"  ← {blame}")
            yield f"    {_format_span(operation, places):<18} process {operation.process}{key}  {call}  {outcome}"
    if result.model == "register" and any(len(anomaly.witness) == 1 for anomaly in result.anomalies):
        yield "  hint: if the register starts with that value, pass it as --initial"


def _format_span(operation: Operation, places: Places) -> str:
    if operation.end == NEVER:
        return places.describe(operation.start)
    if places.shares_line(operation.start) or places.shares_line(operation.end):
        return f"events {operation.start}-{operation.end}"
    return f"lines {places.line(operation.start)}-{places.line(operation.end)}"


def _serialize_result(places: Places, result: HistoryResult) -> dict[str, Any]:
    return {
        "file": places.name,
        "verdict": result.verdict,
        "sentence": result.describe(),
        "operations": result.operations,
        "acknowledged": result.acknowledged,
        "anomalies": [
            {
                "kind": anomaly.kind,
                "count": len(anomaly.affected),
                "witness": [_serialize_operation(operation, anomaly, places) for operation in anomaly.witness],
            }
            for anomaly in result.anomalies
        ],
    }


def _serialize_operation(operation: Operation, anomaly: Anomaly, places: Places) -> dict[str, Any]:
    return {
        "process": operation.process,
        "f": operation.f,
        "key": None if operation.key is None else format_value(operation.key),
        "value": format_value(operation.value),
        "outcome": operation.outcome,
        "wrong": bool(anomaly.blame(operation)),
        "start_line": places.line(operation.start),
        "end_line": None if operation.end == NEVER else places.line(operation.end),
    }


@click.command("export-history", epilog="Example: meshkit-chaos export-history results/runs/primary-killed/001 > history.jsonl")
@click.argument("place", metavar="RUN", type=click.Path(path_type=Path))
@click.option("--workload", metavar="NAME", help="The workload to export, if the run has several.")
@click.option(
    "--format",
    "form",
    type=click.Choice(["json", "edn"]),
    default="json",
    show_default=True,
    help="The output format. `edn` is for Jepsen's checkers, and has the faults as nemesis events.",
)
def export_history_command(place: Path, workload: str | None, form: str) -> int:
    """Print the operations of a workload as a Jepsen history, one event per line, for `check-history` or another checker.

    RUN is the directory of one run, or a results directory with only one. `time` is in nanoseconds since the run began.
    """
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
    events = shift_times(record.histories[name].splitlines(), by=-record.entries[0].t)
    if form == "edn":
        for line in format_for_jepsen(list(heapq.merge(events, _list_fault_events(record), key=_time))):
            click.echo(line)
    else:
        for event in events:
            click.echo(msgspec.json.encode(event))
    return 0


def _list_fault_events(record: Record) -> list[Event]:
    """Return the injections and reverts in time order. As in Jepsen, each has an event at its start and at its end."""
    events = []
    for window in fault_windows(record):
        value = {Keyword("fault"): Keyword(window.fault), Keyword("members"): window.members}
        times = (
            ("start", window.intended),
            ("start", window.injected),
            ("stop", window.revert_intended),
            ("stop", window.reverted),
        )
        events += [Event(NEMESIS, "info", f, value, time=time - record.entries[0].t) for f, time in times if time is not None]
    return sorted(events, key=_time)


def _time(event: Event) -> float:
    return event.time or 0
