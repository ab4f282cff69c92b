"""The ``export-history`` command, which prints the operations that a run's workload recorded."""

from __future__ import annotations

from pathlib import Path

import click

from meshkit_chaos.campaign.invocation_event_log import RUNS
from meshkit_chaos.consistency.jepsen_format import shift_times
from meshkit_chaos.errors import JournalDamaged, UsageError
from meshkit_chaos.run_journal.append_only_file_io import JOURNAL
from meshkit_chaos.run_journal.stored_run_reader import read_record
from meshkit_chaos.text_formatting import format_list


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
