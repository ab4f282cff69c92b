"""A verdict in the words that a CI service acts on: annotations, within what the service keeps.

Takes an invocation's verdict; gives lines for standard output. Texts from documents and meshes are escaped, so that none can
be a command of its own. Refuses nothing. Pure.

GitHub shows 10 errors and 10 warnings a step and drops the rest without a word, so the most urgent come first and the last
one says how many are not shown.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.judge.verdict import InvocationVerdict, Repetition
from meshkit_chaos.pipelines.platforms.platform import Level
from meshkit_chaos.pipelines.platforms.table import PLATFORMS
from meshkit_chaos.report.escape import clipped, one_line
from meshkit_chaos.report.wording import URGENCY, WORD

MOST: Final = 10
SUMMARY_BYTES: Final = 1_000_000
"""GitHub drops a whole summary above 1 MiB."""
_LONGEST: Final = 1_000


def announcements(invocation: InvocationVerdict, *, to: str) -> str:
    """Whole lines: an error for every scenario that did not pass, a warning for every flaky pass, a notice for nothing else.

    An invocation that passed without any says nothing. One that did not pass always says at least one error.
    """
    line = PLATFORMS[to].annotation
    return "".join(f"{line(level, clipped(one_line(text), _LONGEST))}\n" for level, text in _said(invocation))


def _said(invocation: InvocationVerdict) -> Iterator[tuple[Level, str]]:
    wrong = sorted((item for item in invocation.scenarios if item.verdict != "pass"), key=lambda item: URGENCY[item.verdict])
    texts = [_told(item) for item in wrong]
    if invocation.environment == "dirty":
        texts.insert(0, "The environment was left dirty: a fault may still be active")
    if not texts and invocation.verdict != "pass":
        texts = [f"{WORD[invocation.verdict]}: {invocation.sentence}"]
    yield from (("error", text) for text in _within(texts))
    flaky = [
        f"{item.scenario} passed, but some of its runs failed"
        for item in invocation.scenarios
        if item.flaky and item.verdict == "pass"
    ]
    yield from (("warning", text) for text in _within(flaky))


def _told(item: Repetition) -> str:
    return f"{WORD[item.verdict]}: {item.scenario}: {item.sentence}"


def _within(texts: list[str]) -> list[str]:
    if len(texts) <= MOST:
        return texts
    return [*texts[: MOST - 1], f"and {counted(len(texts) - MOST + 1, 'more scenario')}: see the summary"]
