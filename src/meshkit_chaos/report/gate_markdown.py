"""A gate decision as Markdown, for the summary of a CI step.

The size is limited, because GitHub drops a step summary of more than 1 MiB. Blocking items come first, and items that do not
fit are omitted from the end and counted. All text from YAML files is escaped.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from meshkit_chaos.gate.decision import GOOD, Decision, Item
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.report.escape import clipped, markdown, markdown_code, one_line
from meshkit_chaos.report.gate_words import log_line, name, ordered, released, sign, story

BUDGET: Final = 1_000_000
SMALLEST_BUDGET: Final = 8_000
_NOTE: Final = 200
_CELL: Final = 600
_TABLE: Final = "| | scenario | reason | since | last good | how to open the gate |\n|---|---|---|---|---|---|"


def decision_markdown(decision: Decision, *, budget: int = BUDGET) -> str:
    """Render a gate decision as Markdown of at most ``budget`` bytes. Raises ValueError below ``MIN_BUDGET``."""
    if budget < SMALLEST_BUDGET:
        raise ValueError(f"a budget of {budget} bytes is too small; expected {SMALLEST_BUDGET} or more")
    head = "\n".join(_head(decision))
    tail = f"Log head: {markdown_code(decision.log_head) if decision.log_head else log_line(decision)}"
    room = budget - sum(len(part.encode()) + 2 for part in (head, _TABLE, tail)) - _NOTE
    kept = _fit((_row(item) for item in ordered(decision)), room)
    room -= sum(len(row.encode()) + 1 for row in kept)
    left = len(decision.items) - len(kept)
    more = [] if left else list(_more(decision))
    kept_more = _fit(more, room)
    left += len(more) - len(kept_more)
    note = f"*{counted(left, 'line')} omitted to fit the size limit. The JSON output has all of them.*" if left else ""
    parts = [head, "\n".join((_TABLE, *kept)), "\n".join(kept_more), note, tail]
    return "\n\n".join(part for part in parts if part) + "\n"


def _head(decision: Decision) -> Iterator[str]:
    """Yield the Markdown heading with the gate's result, and the lines that name the build and the policy."""
    answer = "✓ Open" if decision.open else "✗ Blocked"
    yield f"## {answer}: {_text(decision.sentence)}"
    yield ""
    yield f"Build: {_text(released(decision))}  "
    yield f"Policy: {markdown_code(clipped(one_line(decision.policy), 200))} {markdown_code(decision.policy_digest[:12])}"


def _text(text: str, width: int = _CELL) -> str:
    """Shorten text to one line of at most ``width`` characters, and escape it for Markdown."""
    return markdown(clipped(one_line(text), width))


def _row(item: Item) -> str:
    """Format a gate item as a row of the Markdown table."""
    told = dict(story(item))
    shadow = " (shadow)" if item.mode == "shadow" else ""
    about = markdown_code(clipped(name(item), 80)) if item.scenario else _text(name(item))
    cells = (
        sign(item),
        f"{about}{shadow}",
        f"**{item.code}**: {_text(item.sentence)}",
        _text(told.get("since", "–")),
        _text(told.get("last good", "–")),
        markdown(told.get("to open", "–")),  # never clipped, because it holds commands
    )
    return "| " + " | ".join(cells) + " |"


def _more(decision: Decision) -> Iterator[str]:
    """Yield the Markdown bullets that follow the table: overrides, comparisons and notes."""
    for use in decision.overrides:
        word = f"rejected ({use.refusal})" if use.refusal else "used"
        identity = f"; {_text(use.identity)}" if use.identity else ""
        yield f"- Override {markdown_code(clipped(use.id, 80))} {word}: {_text(use.sentence)}{identity}"
    for item in ordered(decision):
        for label, text in story(item):
            if label == "compared" or (label == "note" and item.code in GOOD):
                yield f"- {markdown_code(clipped(name(item), 80))} {_text(text)}"
    if decision.untested:
        yield f"- Never seen to fail, so the gate may not detect their failure: {_text(', '.join(decision.untested))}"
    for note in decision.notes:
        yield f"- {_text(note)}"


def _fit(pieces: Iterable[str], room: int) -> list[str]:
    """Return the leading lines that fit into ``budget`` bytes, consuming the iterable only as far as needed."""
    kept: list[str] = []
    for piece in pieces:
        room -= len(piece.encode()) + 1
        if room < 0:
            break
        kept.append(piece)
    return kept
