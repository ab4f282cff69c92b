"""Progress lines and the final verdict table, as text for a terminal or a CI log.

``ProgressFormatter`` turns journal entries into progress lines. ``format_verdict_table`` lists every scenario with its verdict,
its measured time and its limit, followed by the report paths. Control characters from the input never reach the terminal.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import Final

from meshkit_chaos.journal import events as ev
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.judge.pinning import PASTE
from meshkit_chaos.judge.verdict import InvocationVerdict, Repetition, VerdictName
from meshkit_chaos.report.decisive import advice, decisive, reason
from meshkit_chaos.report.escape import one_line
from meshkit_chaos.report.narrative import roles, tell
from meshkit_chaos.report.wording import (
    SIMULATED,
    SYMBOL,
    URGENCY,
    WORD,
    counts,
    environment_words,
    exit_meaning,
    interval,
    limit,
    subject_text,
    torn_down,
    was_simulated,
)

_RESET: Final = "\x1b[0m"
_COLOUR: Final[dict[VerdictName, str]] = {
    "pass": "\x1b[32m",
    "fail": "\x1b[31;1m",
    "inconclusive": "\x1b[33m",
    "invalid": "\x1b[35m",
    "not-run": "\x1b[2m",
}
_NARROWEST: Final = 40
_SHORTEST_NAME: Final = 12
_QUOTED_OR_WORD: Final = re.compile(r"(?:`[^`]*`|\S)+")
_Row = tuple[VerdictName, str, str, str, str, str]  # verdict, label, scenario, time and limit, reason, hint


class ConsoleLines:
    """A formatter that turns one run's journal entries, given in order, into console progress lines."""

    def __init__(self) -> None:
        self._began: int | None = None
        self._roles: Mapping[str, str] = {}
        self._quiet = False

    def line(self, entry: ev.Entry) -> str | None:
        """Return the progress line for a journal entry, without a newline, or None if the entry is too minor to show."""
        if self._began is None:
            self._began = entry.t
        if isinstance(entry.event, ev.RunStarted):
            self._roles, self._quiet = roles(entry.event.plan), entry.event.plan.quiet
        told = tell(entry.event, roles_by_node=self._roles, quiet=self._quiet)
        if told.weight not in ("main", "alarm"):
            return None
        sign = "!" if told.weight == "alarm" else " "
        return f"{(entry.t - self._began) / 1e9:6.1f}s {sign} {told.word:<10} {told.text}".rstrip()


def verdict_table(
    invocation: InvocationVerdict, *, colour: bool, width: int, reports: Sequence[tuple[str, str]] = (), recover: str = ""
) -> str:
    """Format an invocation's final results for the console, at most ``width`` columns wide (minimum 40).

    ``reports``: the name and path of each report that was written. ``recover``: the command that restores a dirty environment.
    """
    room = max(width, _NARROWEST)
    ordered = sorted(invocation.scenarios, key=lambda repetition: URGENCY[repetition.verdict])
    rows = [_cells(repetition, invocation=invocation) for repetition in ordered]
    lines = ["", *_table(rows, room=room, colour=colour), *([""] if rows else [])]
    lines += _wrapped(_headline(invocation), room=room, paint=invocation.verdict if colour else None)
    if invocation.what_if:
        lines += _wrapped("what-if: evaluated with different thresholds, so this is not a real result", room=room, indent="  ")
    lines += _wrapped(_tally(invocation), room=room, indent="  ")
    lines += _wrapped(exit_meaning(invocation), room=room, indent="  ")
    lines += _wrapped(f"environment {environment_words(invocation.environment, invocation.runs)}", room=room, indent="  ")
    if was_simulated(invocation):
        lines += _wrapped(SIMULATED, room=room, indent="  ")
    lines += _wrapped(f"build {subject_text(invocation.subject)}", room=room, indent="  ")
    if invocation.environment == "dirty" and recover and not torn_down(invocation.runs):
        lines += ["", f"  clean up first: {one_line(recover)}"]
    lines += _to_paste(invocation, room=room)
    lines += [""] if reports else []
    lines += [f"  {one_line(name):<12} {one_line(place)}" for name, place in reports]
    return "\n".join(lines) + "\n"


def _to_paste(invocation: InvocationVerdict, *, room: int) -> list[str]:
    """Return the lines of the fault-free scenario that a hint suggests for an unsteady system, indented for pasting."""
    hints = (finding.hint for run in invocation.runs for finding in run.findings if finding.verdict == "invalid")
    asked = next((hint.partition(PASTE)[2] for hint in hints if PASTE in hint), "")
    if not asked:
        return []
    first, *more = _wrapped(one_line(asked), room=room, indent=" " * 6)
    return ["", *_wrapped(PASTE.strip(), room=room, indent="  "), first[2:], *more]


def _headline(invocation: InvocationVerdict) -> str:
    """Return the line with an invocation's overall verdict and its explanation."""
    return f"{SYMBOL[invocation.verdict]} {WORD[invocation.verdict]}: {one_line(invocation.sentence)}"


def _tally(invocation: InvocationVerdict) -> str:
    """Return the number of scenarios per verdict, such as "3 scenarios: 1 fail, 2 pass"."""
    several = ", ".join(f"{count} {WORD[name].lower()}" for name, count in counts(r.verdict for r in invocation.scenarios))
    return f"{counted(len(invocation.scenarios), 'scenario')}{f': {several}' if several else ''}"


def _cells(repetition: Repetition, *, invocation: InvocationVerdict) -> _Row:
    """Return a scenario's cells for the verdict table: verdict, label, name, measured time, reason and hint."""
    runs = tuple(run for run in invocation.runs if run.scenario == repetition.scenario)
    chosen = decisive(repetition, runs)
    took = f"{interval(chosen.measured)} (limit {limit(chosen.measured)})" if chosen else ""
    word = WORD[repetition.verdict].lower() + (" (flaky)" if repetition.flaky else "")
    why, where = one_line(reason(repetition, runs)), one_line(advice(repetition, runs))
    return repetition.verdict, word, one_line(repetition.scenario), took, why, where


def _table(rows: Iterable[_Row], *, room: int, colour: bool) -> list[str]:
    """Lay out the verdict table's rows in aligned columns within ``width``.

    If space is short, names are truncated first, and a reason that does not fit goes on the next line.
    """
    listed = list(rows)
    if not listed:
        return []
    word_width = max(_columns(word) for _, word, *_ in listed)
    took_width = max(_columns(took) for *_, took, _, _ in listed)
    longest = max(_columns(name) for _, _, name, *_ in listed)
    name_width = min(longest, room - word_width - took_width - 6)
    if name_width < min(longest, _SHORTEST_NAME):  # too narrow: move the time below, with the reason
        listed = [(*row[:3], "", "; ".join(part for part in row[3:5] if part), row[5]) for row in listed]
        took_width, name_width = 0, min(longest, room - word_width - 6)
    widths = (word_width, name_width, took_width)
    return [line for row in listed for line in _row(row, widths=widths, room=room, colour=colour)]


def _row(row: _Row, *, widths: tuple[int, int, int], room: int, colour: bool) -> list[str]:
    """Format one row of the verdict table, with extra lines for a long reason and for the hint."""
    verdict, word, name, took, reason, where = row
    head = f"{SYMBOL[verdict]} {_padded(word, widths[0])}"
    rest = f"{_padded(_cut(name, widths[1]), widths[1])}  {_padded(took, widths[2])}".rstrip()
    beside = f"{_padded(rest, widths[1] + 2 + widths[2])}  {reason}".rstrip()
    fits = _columns(head) + 2 + _columns(beside) <= room
    line = f"{_painted(head, verdict if colour else None)}  {beside if fits else rest}"
    below = [] if fits else _wrapped(reason, room=room, indent=" " * 4)
    return [line, *below, *(_wrapped(f"hint: {where}", room=room, indent=" " * 4) if where else [])]


def _painted(text: str, verdict: VerdictName | None) -> str:
    """Wrap text in the ANSI colour of a verdict, or return it unchanged for None."""
    return f"{_COLOUR[verdict]}{text}{_RESET}" if verdict else text


def _wrapped(text: str, *, room: int, indent: str = "", paint: VerdictName | None = None) -> list[str]:
    """Wrap text to a terminal width, optionally in a verdict's colour. Text in backticks is kept together if it fits."""
    lines, current = [], ""
    for word in _fitting_words(text, room - len(indent)):
        longer = f"{current} {word}" if current else word
        if _columns(longer) > room - len(indent):
            lines.append(current)
            longer = word
        current = longer
    lines += [current] if current else []
    return [indent + _painted(line, paint) for line in lines]


def _fitting_words(text: str, room: int) -> Iterable[str]:
    """Split text into pieces of at most ``width`` columns: words, backtick spans, or parts of overlong words."""
    whole = (piece.split() for piece in _QUOTED_OR_WORD.findall(text))
    pieces = ([" ".join(words)] if _columns(" ".join(words)) <= room else words for words in whole)
    for word in chain.from_iterable(pieces):
        rest = word
        while _columns(rest) > room:
            head = _head(rest, room)
            yield head
            rest = rest[len(head) :]
        yield rest


def _columns(text: str) -> int:
    """Return the number of terminal columns that a text occupies."""
    return sum(_column(character) for character in text)


def _column(character: str) -> int:
    """Return the number of terminal columns that a character occupies: 0, 1 or 2."""
    if unicodedata.category(character) in ("Mn", "Me", "Cf"):
        return 0
    return 2 if unicodedata.east_asian_width(character) in ("W", "F") else 1


def _head(text: str, width: int) -> str:
    """Return the longest prefix of a text that fits ``width`` terminal columns, but at least one character."""
    used = 0
    for index, character in enumerate(text):
        used += _column(character)
        if used > width:
            return text[: max(index, 1)]
    return text


def _cut(text: str, width: int) -> str:
    """Shorten text to ``width`` terminal columns, ending in an ellipsis if it was cut."""
    return text if _columns(text) <= width else _head(text, width - 1) + "…"


def _padded(text: str, width: int) -> str:
    """Pad text with spaces on the right to ``width`` terminal columns."""
    return text + " " * max(width - _columns(text), 0)
