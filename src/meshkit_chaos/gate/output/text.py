"""A gate decision as terminal text: whether the gate is open, why, since when, and what would open it."""

from collections.abc import Iterator, Sequence
from typing import Final

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.gate.model import PASSING_CODES, Decision, Item
from meshkit_chaos.gate.output.wording import (
    describe_candidate,
    format_headline,
    format_log_head,
    item_details,
    item_name,
    item_symbol,
    overrides_to_list,
    sort_items,
)

_COLOUR: Final = {True: "\x1b[32;1m", False: "\x1b[31;1m"}
_RESET: Final = "\x1b[0m"


def decision_text(decision: Decision, *, colour: bool = False) -> str:
    """Format a release gate decision for a terminal: the result, then the checks that block it, then the other checks."""
    head = format_headline(decision)
    lines = [f"{_COLOUR[decision.open]}{head}{_RESET}" if colour else head]
    lines.append(f"  build      {describe_candidate(decision)}")
    lines.append(f"  policy     {one_line(decision.policy)} ({decision.policy_digest[:12]})")
    for item in sort_items(decision):
        lines += _item_lines(item)
    lines += _override_lines(decision)
    if decision.untested:
        names = ", ".join(map(one_line, decision.untested))
        lines.append(f"  untested   {names}: never seen to fail, so it is not known whether the gate would detect a failure")
    lines += [f"  note       {one_line(note)}" for note in decision.notes]
    lines.append(f"  log head   {format_log_head(decision)}")
    return "\n".join(lines) + "\n"


def _item_lines(item: Item) -> Iterator[str]:
    shadow = ", shadow" if item.mode == "shadow" else ""
    yield f"  {item_symbol(item)} {item_name(item)} ({item.code}{shadow}): {one_line(item.sentence)}"
    if item.code not in PASSING_CODES or item.notes:
        for label, text in item_details(item):
            first, *others = _split_after_commands(text, item.commands) if label == "to open" else [text]
            yield f"      {label:<9} {first}"
            yield from (f"      {'':<9} {line}" for line in others)


def _split_after_commands(remedy: str, commands: Sequence[str]) -> list[str]:
    """Break the advice after each command, so that it can be copied up to the end of its line."""
    for command in map(one_line, commands):
        remedy = remedy.replace(f"{command}; ", f"{command}\n")
    return remedy.split("\n")


def _override_lines(decision: Decision) -> Iterator[str]:
    if decision.overrides:
        yield f"  overrides  {one_line(decision.overrides_source)}"
    listed, omitted = overrides_to_list(decision)
    for use in listed:
        status = f"used: {use.sentence}; {use.identity}" if not use.refusal else f"rejected ({use.refusal}): {use.sentence}"
        yield f"      {one_line(use.id)} {one_line(status)}"
    if omitted:
        yield f"      {omitted}"
