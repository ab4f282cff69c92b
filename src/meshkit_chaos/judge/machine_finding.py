"""The finding that describes the load of the test machine. It explains a verdict, and never changes one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.judge.machine_load import BUSY_HINT, RESOURCE_NAMES, describe_member_overload, find_shortages, was_busy
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import Record
from meshkit_chaos.run_journal.host_metric_names import MACHINE
from meshkit_chaos.text_formatting import format_duration, format_list

MACHINE_RESOURCES_ID: Final = "machine-had-enough"


def judge_machine_resources(record: Record) -> Iterator[Finding]:
    """Yield a finding on the machine's shortages and the runner's stalls, or nothing if neither was recorded."""
    rounds, overload = record.samples.rounds_of(MACHINE), describe_member_overload(record)
    sentence = format_list(filter(None, (*_describe_trouble(record), overload)))
    if not sentence and rounds:
        unreported = format_list(f"{what} ({why})" for what, why in rounds[-1].failed.items())
        sentence = "the machine had enough CPU, memory and disk"
        sentence += f", as far as could be measured; it does not report {unreported}" if unreported else ""
    if sentence:
        hint = BUSY_HINT if overload or was_busy(record) else ""
        yield Finding(about="assumption", id=MACHINE_RESOURCES_ID, verdict="pass", sentence=sentence, hint=hint)


def _describe_trouble(record: Record) -> Iterator[str]:
    for resource, name in RESOURCE_NAMES.items():
        if shortages := [one for one in find_shortages(record) if one.resource == resource]:
            total = format_duration(sum(shortage.end - shortage.start for shortage in shortages))
            yield f"the machine was short of {name} for {total} ({max(shortages, key=lambda one: one.wait).reason})"
    if stalls := [entry.t - stall.since for entry, stall in record.of(ev.RunnerStalled)]:
        yield f"the runner was stalled for {format_duration(sum(stalls))}"
