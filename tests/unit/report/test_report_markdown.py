"""Tests for summary.md, using an independent Markdown parser."""

import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from markdown_it import MarkdownIt
from markdown_it.token import Token
from msgspec import structs

from meshkit_chaos.base.escaping import escape_markdown, escape_unprintable, markdown_code
from meshkit_chaos.notify.messages.truncation import sanitise_text
from meshkit_chaos.report.markdown import MIN_BUDGET, render_summary
from meshkit_chaos.scenario.yaml.problem_formatting import sanitise_for_terminal
from meshkit_chaos.verdict.model import InvocationVerdict
from meshkit_chaos.verdict.objectives.blind_spots import UNEVALUATED_HINT
from meshkit_chaos.verdict.objectives.stay import TOLERATED
from tests.support.golden_files import check_golden
from tests.support.paths import SUPPORT
from tests.support.report import report_builder as build
from tests.support.report.report_strategies import HOSTILE, invocations, text
from tests.support.thoroughness import examples

MARKDOWN_PARSER = MarkdownIt("commonmark").enable(["table"])


def parse_markdown_tokens(document: str) -> list[Token]:
    return [inner for token in MARKDOWN_PARSER.parse(document) for inner in (token, *(token.children or ()))]


def test_the_mixed_invocation_is_written_as_in_the_golden_file() -> None:
    """An invocation with one of each verdict matches the golden file."""
    report = build.mixed_invocation()
    check_golden(SUPPORT / "report/golden/summary.md", render_summary(report.invocation, recover=report.recover))


def test_the_headline_is_the_verdict_and_its_meaning(golden) -> None:
    """The first line states the verdict in words, and the exit code is explained."""
    document = render_summary(build.passing_invocation().invocation)
    assert document == golden


def test_dirty_environment_banner_names_recover_command() -> None:
    """The banner for a dirty environment names the recover command."""
    assert "> Run `meshkit-chaos recover out` first. Until" in render_summary(
        build.mixed_invocation().invocation, recover="meshkit-chaos recover out"
    )


def test_empty_invocation_is_not_a_pass(golden) -> None:
    """The summary of an empty invocation states that nothing was evaluated, and has no table."""
    empty = InvocationVerdict(
        invocation="x",
        verdict="inconclusive",
        environment="untouched",
        sentence="nothing was judged",
        subject={},
        scenarios=(),
        runs=(),
    )
    document = render_summary(empty)
    assert document == golden
    assert "|---" not in document


def test_a_flaky_pass_is_shown_with_its_failures() -> None:
    """A pass that contains failed runs is marked as flaky and shows details, as a failure does."""
    base = build.passing_invocation().invocation
    flaky = structs.replace(base.scenarios[0], flaky=True)
    document = render_summary(structs.replace(base, scenarios=(flaky,)))
    assert "✓ pass, flaky" in document
    assert "**Flaky:**" in document


def test_oversized_summary_drops_least_urgent_rows() -> None:
    """Of a thousand scenarios, the failed one stays and the omitted passes are counted."""
    base = build.mixed_invocation().invocation
    passes = tuple(structs.replace(base.scenarios[0], scenario=f"pass-{index}") for index in range(1_000))
    document = render_summary(structs.replace(base, scenarios=(*passes, base.scenarios[1])), budget=10_000)
    assert len(document) <= 10_000
    assert "leader-killed-under-load" in document
    assert re.search(r"Omitted to fit the size limit, least urgent first: \d+ scenarios of the table", document)


def test_budget_below_minimum_is_rejected(golden) -> None:
    """A size budget below the minimum is rejected, because no useful summary would fit."""
    with pytest.raises(ValueError) as raised:
        render_summary(build.mixed_invocation().invocation, budget=10)
    assert str(raised.value) == golden


@settings(deadline=None, max_examples=examples(120))
@given(invocations(), st.integers(MIN_BUDGET, 20_000))
def test_no_text_can_make_markup(invocation: InvocationVerdict, budget: int) -> None:
    """No text produces HTML, links, images or extra headings, every row has five cells, and the size budget holds."""
    document = render_summary(invocation, budget=budget)
    assert len(document) <= budget
    found = parse_markdown_tokens(document)
    assert not [
        token.type for token in found if token.type in ("html_block", "html_inline", "link_open", "image", "fence", "hr")
    ]
    assert sum(token.tag == "h2" for token in found if token.type == "heading_open") == 1
    rows = sum(token.type == "tr_open" for token in found)
    assert sum(token.type in ("td_open", "th_open") for token in found) == 5 * rows
    assert sum(token.type == "table_open" for token in found) == (1 if invocation.scenarios else 0)


@given(text)
def test_escaped_text_renders_as_plain_text(content: str) -> None:
    """Escaped text renders as plain text, without mentions, links or issue references."""
    kinds = {token.type for token in parse_markdown_tokens("x " + escape_markdown(content))}
    assert kinds <= {"paragraph_open", "paragraph_close", "inline", "text", "text_special"}
    rendered = "".join(
        token.content for token in parse_markdown_tokens("x " + escape_markdown(content)) if token.type.startswith("text")
    )
    assert not re.search(r"[@#]\w|://|www\.", rendered)


@pytest.mark.parametrize("content", [*HOSTILE, "`", "``", "a``b", "", "plain"])
def test_backticks_do_not_break_a_code_span(content: str) -> None:
    """Backticks inside the content do not end the span."""
    kinds = [
        token.type for token in parse_markdown_tokens(f"x {markdown_code(content)} y") if token.type not in ("text", "inline")
    ]
    assert kinds == ["paragraph_open", "code_inline", "paragraph_close"]


LEGITIMATE_UNICODE = (
    "\U0001f3f4\u200d\u2620\ufe0f takes the leader",  # a pirate flag
    "\U0001f3f4\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f leads",  # the flag of Scotland
    "\u0645\u06cc\u200c\u0631\u0648\u062f",  # a Persian verb, whose parts do not join
    "\u05d4\u05de\u05e0\u05d4\u05d9\u05d2 (A)\u200f",  # Hebrew, with the mark that keeps the bracket where it belongs
    "\u0915\u094d\u200d\u0937",  # Hindi
)


@pytest.mark.parametrize("written", LEGITIMATE_UNICODE)
def test_legitimate_unicode_is_preserved(written: str) -> None:
    """Joined emoji and other scripts reach reports, lint, chat and mail unchanged."""
    assert escape_unprintable(written) == written
    assert sanitise_text(written) == written
    assert sanitise_for_terminal(written) == written or "\U000e007f" in written  # an excerpt shows invisible characters as dots
    assert escape_markdown(written).replace("\\", "") == written


@pytest.mark.parametrize("hostile", ["\u202egnp.exe", "a\u2066b", "a\U000e0061b", "\U0001f3f4\U000e0061", "a\u200bb"])
def test_invisible_and_bidi_characters_are_escaped(hostile: str) -> None:
    """Direction overrides, and invisible characters outside a flag emoji, are written as escape codes."""
    assert escape_unprintable(hostile).isprintable()
    assert "\\" in escape_unprintable(hostile)


def test_a_pass_names_an_outage_that_no_objective_evaluates() -> None:
    """The summary has the same hint as the terminal."""
    invocation = build.passing_invocation().invocation
    run, *others = invocation.runs
    hinted = structs.replace(run.findings[0], hint=f"writes was bad during revert, {UNEVALUATED_HINT}")
    runs = (structs.replace(run, findings=(hinted, *run.findings[1:])), *others)
    assert "writes was bad during revert" in render_summary(structs.replace(invocation, runs=runs))


@pytest.mark.parametrize("invariant", [True, False])
def test_a_pass_names_a_tolerated_violation_of_an_invariant(invariant: bool) -> None:
    """Short outages under a `stay` objective are routine, and are left out."""
    invocation = build.passing_invocation().invocation
    run, *others = invocation.runs
    tolerated = structs.replace(run.findings[0], sentence=f"two primaries, {TOLERATED}", invariant=invariant)
    runs = (structs.replace(run, findings=(*run.findings, tolerated)), *others)
    assert ("two primaries" in render_summary(structs.replace(invocation, runs=runs))) == invariant
