"""A gate decision as Markdown, for the summary of a CI step.

The size is limited, because GitHub drops a step summary of more than 1 MiB. Blocking items come first, and items that do not
fit are omitted from the end and counted. All text from YAML files is escaped.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from meshkit_chaos.base.escaping import abridge, escape_markdown, markdown_code, one_line, truncate
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.gate.model import PASSING_CODES, Decision, Item
from meshkit_chaos.gate.output.wording import (
    describe_candidate,
    format_log_head,
    item_details,
    item_name,
    item_symbol,
    overrides_to_list,
    sort_items,
)

MAX_BYTES: Final = 1_000_000
MIN_BUDGET: Final = 8_000
_NOTE_RESERVE: Final = 200
_MAX_CELL_LENGTH: Final = 600
_TABLE_HEADER: Final = "| | scenario | reason | since | last good | how to open the gate |\n|---|---|---|---|---|---|"


def decision_markdown(decision: Decision, *, budget: int = MAX_BYTES) -> str:
    """Render a gate decision as Markdown of at most ``budget`` bytes. Raises ValueError below ``MIN_BUDGET``."""
    if budget < MIN_BUDGET:
        raise ValueError(f"a budget of {budget} bytes is too small; expected {MIN_BUDGET} or more")
    head = "\n".join(_header_lines(decision))
    tail = f"Log head: {markdown_code(decision.log_head) if decision.log_head else format_log_head(decision)}"
    remaining = budget - sum(len(part.encode()) + 2 for part in (head, _TABLE_HEADER, tail)) - _NOTE_RESERVE
    kept = _take_fitting((_table_row(item) for item in sort_items(decision)), remaining)
    remaining -= sum(len(row.encode()) + 1 for row in kept)
    omitted = len(decision.items) - len(kept)
    more = [] if omitted else list(_detail_lines(decision))
    kept_more = _take_fitting(more, remaining)
    omitted += len(more) - len(kept_more)
    note = (
        f"*{format_count(omitted, 'line')} omitted to fit the size limit. The JSON output has all of them.*" if omitted else ""
    )
    parts = [head, "\n".join((_TABLE_HEADER, *kept)), "\n".join(kept_more), note, tail]
    return "\n\n".join(part for part in parts if part) + "\n"


def _header_lines(decision: Decision) -> Iterator[str]:
    answer = "✓ Open" if decision.open else "✗ Blocked"
    yield f"## {answer}: {_escape_cell(decision.sentence)}"
    yield ""
    yield f"Build: {_escape_cell(describe_candidate(decision))}  "
    yield f"Policy: {markdown_code(truncate(one_line(decision.policy), 200))} {markdown_code(decision.policy_digest[:12])}"


def _escape_cell(text: str, width: int = _MAX_CELL_LENGTH) -> str:
    return escape_markdown(abridge(one_line(text), width))


def _table_row(item: Item) -> str:
    details = dict(item_details(item))
    shadow = " (shadow)" if item.mode == "shadow" else ""
    label = markdown_code(truncate(item_name(item), 80)) if item.scenario else _escape_cell(item_name(item))
    cells = (
        item_symbol(item),
        f"{label}{shadow}",
        f"**{item.code}**: {_escape_cell(item.sentence)}",
        _escape_cell(details.get("since", "–")),
        _escape_cell(details.get("last good", "–")),
        escape_markdown(details.get("to open", "–")),  # never clipped, because it holds commands
    )
    return "| " + " | ".join(cells) + " |"


def _detail_lines(decision: Decision) -> Iterator[str]:
    listed, omitted = overrides_to_list(decision)
    for use in listed:
        word = f"rejected ({use.refusal})" if use.refusal else "used"
        identity = f"; {_escape_cell(use.identity)}" if use.identity else ""
        yield f"- Override {markdown_code(truncate(use.id, 80))} {word}: {_escape_cell(use.sentence)}{identity}"
    if omitted:
        yield f"- {_escape_cell(omitted)}"
    for item in sort_items(decision):
        for label, text in item_details(item):
            if label == "compared" or (label == "note" and item.code in PASSING_CODES):
                yield f"- {markdown_code(truncate(item_name(item), 80))} {_escape_cell(text)}"
    if decision.untested:
        yield f"- Never seen to fail, so the gate may not detect their failure: {_escape_cell(', '.join(decision.untested))}"
    for note in decision.notes:
        yield f"- {_escape_cell(note)}"


def _take_fitting(lines: Iterable[str], budget: int) -> list[str]:
    kept: list[str] = []
    for line in lines:
        budget -= len(line.encode()) + 1
        if budget < 0:
            break
        kept.append(line)
    return kept
