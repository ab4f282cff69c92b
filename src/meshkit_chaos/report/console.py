"""Progress lines and the final verdict table, as text for a terminal or a CI log.

``ProgressFormatter`` turns journal entries into progress lines. ``format_verdict_table`` lists every scenario with its verdict,
its measured time and its limit, followed by the report paths. Control characters from the input never reach the terminal.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import Final

from rich.cells import cell_len

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.faults import lever_name
from meshkit_chaos.report.events import EventDescription, describe_event, describe_targets, format_members
from meshkit_chaos.report.labels import (
    SIMULATED_NOTE,
    URGENCY,
    VERDICT_LABELS,
    VERDICT_SYMBOLS,
    count_verdicts,
    describe_environment_state,
    describe_exit_code,
    explain_scenario_verdict,
    find_key_measurement,
    find_scenario_hint,
    format_limit,
    format_measurement,
    format_subject,
    list_attempts,
    list_noted_problems,
    list_tolerated_violations,
    needs_repair,
    was_simulated,
    was_torn_down,
)
from meshkit_chaos.verdict.failure_causes import find_failure_causes
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.model import InvocationVerdict, Repetition, Verdict, VerdictName
from meshkit_chaos.verdict.validity.checks import FAULT_FREE_HINT

_RESET: Final = "\x1b[0m"
_COLOUR: Final[dict[VerdictName, str]] = {
    "pass": "\x1b[32m",
    "fail": "\x1b[31;1m",
    "inconclusive": "\x1b[33m",
    "invalid": "\x1b[35m",
    "not-run": "\x1b[2m",
}
_MIN_WIDTH: Final = 40
_MIN_NAME_WIDTH: Final = 12
_QUOTED_OR_WORD: Final = re.compile(r"(?:`[^`]*`|\S)+")
_Row = tuple[VerdictName, str, str, str, str, str]  # verdict, label, scenario, time and limit, reasons (one on each line), hint


class ProgressFormatter:
    """A formatter that turns one run's journal entries, given in order, into console progress lines."""

    def __init__(self) -> None:
        self._started_at: int | None = None
        self._roles: Mapping[str, str] = {}
        self._quiet = self._deployed = self._start_failed = False
        self._damaging: set[str] = set()
        self._upgrading: set[str] = set()

    def line(self, entry: ev.Entry) -> str | None:
        """Return the progress line for a journal entry, without a newline, or None if the entry is too minor to show."""
        if self._started_at is None:
            self._started_at = entry.t
        description = describe_event(entry.event, roles_by_node=self._roles, quiet=self._quiet)
        match entry.event:
            case ev.RunStarted(plan=plan, deployed=deployed):
                self._roles, self._quiet, self._deployed = describe_targets(plan), plan.quiet, deployed
            case ev.FaultIntended(node=node, calls=calls) if "damage-file" in map(lever_name, calls):
                self._damaging.add(node)
            case ev.FaultIntended(node=node, calls=calls) if "select-version" in map(lever_name, calls):
                self._upgrading.add(node)
            case ev.RevertIntended(node=node, members=members, calls=calls) if calls and node in self._upgrading:
                self._upgrading.remove(node)  # this ends the step's outage, but "revert" would read as a rollback
                description = EventDescription("start", format_members(members))
            case ev.EffectObserved(node=node, bit=True) if node in self._damaging:  # only this event names the file
                description = EventDescription(description.word, description.text)
            case ev.StartFailed():
                self._start_failed = True
            case ev.EnvironmentVerified(clean=False) if self._deployed and self._start_failed:  # the teardown makes it clean
                description = EventDescription("verify", description.text, "alarm")
            case _:
                pass
        if description.weight not in ("main", "alarm"):
            return None
        sign = "!" if description.weight == "alarm" else " "
        return f"{(entry.t - self._started_at) / 1e9:6.1f}s {sign} {description.word:<10} {description.text}".rstrip()


def format_scenario_lines(invocation: InvocationVerdict, *, colour: bool, width: int) -> list[str]:
    """Return the lines with each scenario's verdict, most urgent first, between blank lines."""
    ordered = sorted(invocation.scenarios, key=lambda repetition: URGENCY[repetition.verdict])
    rows = [_build_row(repetition, invocation=invocation) for repetition in ordered]
    return ["", *_format_table(rows, width=max(width, _MIN_WIDTH), colour=colour), *([""] if rows else [])]


def format_verdict_table(
    invocation: InvocationVerdict, *, colour: bool, width: int, reports: Sequence[tuple[str, str]] = (), recover: str = ""
) -> str:
    """Format an invocation's final results for the console, at most ``width`` columns wide (minimum 40).

    ``reports``: the name and path of each report that was written. ``recover``: the command that restores a dirty environment.
    """
    columns = max(width, _MIN_WIDTH)
    lines = format_scenario_lines(invocation, colour=colour, width=width)
    lines += _wrap(
        f"{VERDICT_SYMBOLS[invocation.verdict]} {VERDICT_LABELS[invocation.verdict]}: {one_line(invocation.sentence)}",
        width=columns,
        verdict=invocation.verdict if colour else None,
    )
    if invocation.what_if:
        lines += _wrap("what-if: evaluated with different thresholds, so this is not a real result", width=columns, indent="  ")
    lines += _wrap(_format_tally(invocation), width=columns, indent="  ")
    lines += _wrap(describe_exit_code(invocation), width=columns, indent="  ")
    lines += _wrap(
        f"environment {describe_environment_state(invocation.environment, invocation.runs)}", width=columns, indent="  "
    )
    if was_simulated(invocation):
        lines += _wrap(SIMULATED_NOTE, width=columns, indent="  ")
    lines += _wrap(f"build {format_subject(invocation.subject)}", width=columns, indent="  ")
    if invocation.environment == "dirty" and recover and not was_torn_down(invocation.runs):
        lines += _format_dirty_reason(invocation, width=columns)
        if needs_repair(invocation.runs):
            lines += ["", f"  to keep the system's current state: {one_line(recover)} --accept --wait 5m"]
        else:
            lines += ["", f"  clean up first: {one_line(recover)} --wait 5m"]
    lines += _format_suggested_scenario(invocation, width=columns)
    lines += [""] if reports else []
    lines += [f"  {one_line(name):<12} {one_line(path)}" for name, path in reports]
    return "\n".join(lines) + "\n"


def _format_dirty_reason(invocation: InvocationVerdict, *, width: int) -> list[str]:
    """Return why the environment is dirty, because the table may show only a failure or an abort."""
    runs = (run for run in invocation.runs if run.environment == "dirty")
    reason = next((finding.sentence for run in runs for finding in run.findings if finding.id == "environment"), "")
    return ["", *_wrap(one_line(reason), width=width, indent="  ")] if reason else []


def _format_suggested_scenario(invocation: InvocationVerdict, *, width: int) -> list[str]:
    """Return the console lines that suggest a scenario without faults, indented for pasting into a YAML file.

    The suggestion comes from the hint of a run whose system was unhealthy before any fault. Without one, there are no lines.
    """
    hints = (finding.hint for run in invocation.runs for finding in run.findings if finding.verdict == "invalid")
    snippet = next((hint.partition(FAULT_FREE_HINT)[2] for hint in hints if FAULT_FREE_HINT in hint), "")
    if not snippet:
        return []
    first, *rest = _wrap(one_line(snippet), width=width, indent=" " * 6)
    return ["", *_wrap(FAULT_FREE_HINT.strip(), width=width, indent="  "), first[2:], *rest]


def _format_tally(invocation: InvocationVerdict) -> str:
    """Return the number of scenarios per verdict, such as "3 scenarios: 1 fail, 2 pass"."""
    parts = ", ".join(
        f"{count} {VERDICT_LABELS[name].lower()}" for name, count in count_verdicts(r.verdict for r in invocation.scenarios)
    )
    return f"{format_count(len(invocation.scenarios), 'scenario')}{f': {parts}' if parts else ''}"


def _build_row(repetition: Repetition, *, invocation: InvocationVerdict) -> _Row:
    """Return a scenario's cells for the verdict table: verdict, label, name, measured time, reason and hint."""
    runs = tuple(run for run in invocation.runs if run.scenario == repetition.scenario)
    chosen = find_key_measurement(repetition, runs)
    measured = f"{format_measurement(chosen.measured)} (limit {format_limit(chosen.measured)})" if chosen else ""
    label = VERDICT_LABELS[repetition.verdict].lower() + (" (flaky)" if repetition.flaky else "")
    reason, hint = one_line(explain_scenario_verdict(repetition, runs)), one_line(find_scenario_hint(repetition, runs))
    reason = "\n".join([reason, *map(one_line, list_attempts(runs))])
    reason = "\n".join([reason, *_describe_other_objectives(repetition, runs, shown=reason)])
    reason += "".join(f"\nallowed: {one_line(violation)}" for violation in list_tolerated_violations(runs))
    reason += "".join(f"\nnote: {one_line(problem)}" for problem in list_noted_problems(runs))
    return repetition.verdict, label, one_line(repetition.scenario), measured, reason, hint


def _describe_other_objectives(repetition: Repetition, runs: Sequence[Verdict], *, shown: str) -> list[str]:
    """Return a line for each objective that the text ``shown`` leaves out, if it did not pass or it allowed a data loss.

    Otherwise a slow recovery would hide a data loss, or that the data could not be checked. Unless the scenario failed,
    only workloads and excused misses are reported. So are a workload that passed without testing everything, and a
    cause such as a crash.
    """
    lines: dict[str, str] = {}
    findings = [one for run in runs for one in run.findings if one.about == "objective" and not one.informational]
    for verdict, label in (("fail", "also failed"), ("inconclusive", "inconclusive"), ("pass", "allowed")):
        for finding in (one for one in findings if one.verdict == verdict):
            history = finding.history
            is_open = verdict == "fail" or (verdict != "pass" and repetition.objectives.get(finding.id) != "pass")
            if (history and history.anomalies) or (
                is_open and (repetition.verdict == "fail" or history or finding.requests or finding.growth or finding.excused)
            ):
                lines.setdefault(finding.id, f"{label}: {one_line(finding.sentence)}")
    for finding in (one for one in findings if one.verdict == "pass" and one.history and one.history.untested):
        lines.setdefault(finding.id, f"note: {one_line(finding.sentence)}")
    causes = {cause: finding for run in runs for cause, finding in find_failure_causes(run).items()}
    lines = {finding.id: f"{cause}: {one_line(finding.sentence)}" for cause, finding in causes.items()} | lines
    already = {one.id for one in (*findings, *causes.values()) if one_line(one.sentence) in shown}
    return [line for name, line in lines.items() if name not in already]


def _format_table(rows: Iterable[_Row], *, width: int, colour: bool) -> list[str]:
    """Lay out the verdict table's rows in aligned columns within ``width``.

    If space is short, names are truncated first, and a reason that does not fit goes on the next line.
    """
    all_rows = list(rows)
    if not all_rows:
        return []
    word_width = max(cell_len(word) for _, word, *_ in all_rows)
    took_width = max(cell_len(took) for *_, took, _, _ in all_rows)
    longest = max(cell_len(name) for _, _, name, *_ in all_rows)
    name_width = min(longest, width - word_width - took_width - 6)
    if name_width < min(longest, _MIN_NAME_WIDTH):  # too narrow: move the time below, with the reason
        all_rows = [(*row[:3], "", "; ".join(part for part in row[3:5] if part), row[5]) for row in all_rows]
        took_width, name_width = 0, min(longest, width - word_width - 6)
    widths = (word_width, name_width, took_width)
    return [line for row in all_rows for line in _format_row(row, widths=widths, width=width, colour=colour)]


def _format_row(row: _Row, *, widths: tuple[int, int, int], width: int, colour: bool) -> list[str]:
    """Format one row of the verdict table, with extra lines for a long reason and for the hint."""
    verdict, word, name, took, reasons, hint = row
    reason, *others = reasons.split("\n")
    head = f"{VERDICT_SYMBOLS[verdict]} {_pad(word, widths[0])}"
    rest = f"{_pad(_truncate(name, widths[1]), widths[1])}  {_pad(took, widths[2])}".rstrip()
    beside = f"{_pad(rest, widths[1] + 2 + widths[2])}  {reason}".rstrip()
    fits = cell_len(head) + 2 + cell_len(beside) <= width
    line = f"{_colourise(head, verdict if colour else None)}  {beside if fits else rest}"
    below = [] if fits else _wrap(reason, width=width, indent=" " * 4)
    paragraphs = [f"hint: {hint}", *others] if hint else others
    return [line, *below, *(wrapped for text in paragraphs for wrapped in _wrap(text, width=width, indent=" " * 4))]


def _colourise(text: str, verdict: VerdictName | None) -> str:
    return f"{_COLOUR[verdict]}{text}{_RESET}" if verdict else text


def _wrap(text: str, *, width: int, indent: str = "", verdict: VerdictName | None = None) -> list[str]:
    """Wrap text to a terminal width, optionally in a verdict's colour. Text in backticks is kept together if it fits."""
    lines, current = [], ""
    for word in _split_words(text, width - len(indent)):
        longer = f"{current} {word}" if current else word
        if cell_len(longer) > width - len(indent):
            lines.append(current)
            longer = word
        current = longer
    lines += [current] if current else []
    return [indent + _colourise(line, verdict) for line in lines]


def _split_words(text: str, width: int) -> Iterable[str]:
    """Split text into pieces of at most ``width`` columns: words, backtick spans, or parts of overlong words."""
    whole = (piece.split() for piece in _QUOTED_OR_WORD.findall(text))
    pieces = ([" ".join(words)] if cell_len(" ".join(words)) <= width else words for words in whole)
    for word in chain.from_iterable(pieces):
        rest = word
        while cell_len(rest) > width:
            head = _take_prefix(rest, width)
            yield head
            rest = rest[len(head) :]
        yield rest


def _take_prefix(text: str, width: int) -> str:
    """Return the longest prefix of a text that fits ``width`` terminal columns, but at least one character."""
    used = 0
    for index, character in enumerate(text):
        used += cell_len(character)
        if used > width:
            return text[: max(index, 1)]
    return text


def _truncate(text: str, width: int) -> str:
    """Shorten text to ``width`` terminal columns, ending in an ellipsis if it was cut."""
    return text if cell_len(text) <= width else _take_prefix(text, width - 1) + "…"


def _pad(text: str, width: int) -> str:
    return text + " " * max(width - cell_len(text), 0)
