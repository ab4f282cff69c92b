"""Format an invocation's verdict as CI annotations, for printing to standard output.

Text from YAML files and from the system under test is escaped, so that it cannot issue a CI command. GitHub shows 10 errors and
10 warnings per step and silently drops the rest, so the most urgent come first and the last one counts those that are omitted.
"""

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.base.escaping import abridge, one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.ci.pipelines.platforms.interface import Level
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.report.labels import URGENCY, VERDICT_LABELS, explain_scenario_verdict
from meshkit_chaos.verdict.model import InvocationVerdict, Repetition

MAX_ANNOTATIONS: Final = 10
MAX_SUMMARY_BYTES: Final = 1_000_000
"""GitHub drops a whole summary above 1 MiB."""
_MAX_TEXT_LENGTH: Final = 1_000


def format_annotations(invocation: InvocationVerdict, *, platform: str) -> str:
    """Return CI log lines with an error for each scenario that did not pass and a warning for each flaky pass.

    A clean pass produces no lines. If the overall verdict is not a pass, there is always at least one error.
    """
    line = PLATFORMS[platform].annotation
    return "".join(
        f"{line(level, abridge(one_line(text), _MAX_TEXT_LENGTH))}\n" for level, text in _collect_annotations(invocation)
    )


def _collect_annotations(invocation: InvocationVerdict) -> Iterator[tuple[Level, str]]:
    """Yield the level and text of each CI annotation for the scenario results, with the most urgent errors first."""
    not_passed = sorted(
        (item for item in invocation.scenarios if item.verdict != "pass"), key=lambda item: URGENCY[item.verdict]
    )
    texts = [_describe_scenario(item, invocation) for item in not_passed]
    if invocation.environment == "dirty":
        texts.insert(0, "The environment was left dirty: a fault may still be active")
    if not texts and invocation.verdict != "pass":
        texts = [f"{VERDICT_LABELS[invocation.verdict]}: {invocation.sentence}"]
    yield from (("error", text) for text in _limit_annotations(texts))
    flaky = [
        f"{item.scenario} passed, but some of its runs failed"
        for item in invocation.scenarios
        if item.flaky and item.verdict == "pass"
    ]
    yield from (("warning", text) for text in _limit_annotations(flaky))


def _describe_scenario(result: Repetition, invocation: InvocationVerdict) -> str:
    """Return one line with a scenario's verdict, id and explanation."""
    why = explain_scenario_verdict(result, [run for run in invocation.runs if run.run in result.runs])
    return f"{VERDICT_LABELS[result.verdict]}: {result.scenario}: {why}"


def _limit_annotations(texts: list[str]) -> list[str]:
    """Cut the texts to the number that CI shows, replacing the last with a count of the omitted scenarios."""
    if len(texts) <= MAX_ANNOTATIONS:
        return texts
    return [
        *texts[: MAX_ANNOTATIONS - 1],
        f"and {format_count(len(texts) - MAX_ANNOTATIONS + 1, 'more scenario')}: see the summary",
    ]
